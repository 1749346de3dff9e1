apiVersion: v2
name: odradek
description: A Kafka-compatible event-streaming broker
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.25.0-0"
