"""A share consumer that behaves as mod.rs describes."""

import os
import sys

from confluent_kafka import AcknowledgeType, ShareConsumer

servers, topic, group = sys.argv[1:]
consumer = ShareConsumer(
    {"bootstrap.servers": servers, "group.id": group, "share.acknowledgement.mode": "explicit"}
)
consumer.subscribe([topic])
while True:
    finished = []
    for message in consumer.poll(0.2):
        if message.error():
            sys.exit(str(message.error()))
        value, count = message.value().decode(), message.delivery_count()
        os.write(1, f"got {value} {count}\n".encode())
        if value.startswith("poison") or value.startswith("flaky") and count == 1:
            consumer.acknowledge(message, AcknowledgeType.RELEASE)
            continue
        is_bad = value.startswith("bad")
        consumer.acknowledge(message, AcknowledgeType.REJECT if is_bad else AcknowledgeType.ACCEPT)
        finished.append(value)
    if not any(consumer.commit_sync().values()):
        for value in finished:
            os.write(1, f"done {value}\n".encode())
