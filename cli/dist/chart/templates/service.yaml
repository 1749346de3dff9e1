apiVersion: v1
kind: Service
metadata:
  {{- include "odradek.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must resolve each other in order to become ready. Clients too must reach a node that is
  # catching up, because it may lead other partitions already.
  publishNotReadyAddresses: true
  selector:
    {{- include "odradek.selector" . | nindent 4 }}
  ports:
    - {name: kafka, port: 9092}
    - {name: controller, port: 9093}
    - {name: admin, port: 9644}
    {{- if .Values.schemaRegistry }}
    - {name: registry, port: 8081}
    {{- end }}
