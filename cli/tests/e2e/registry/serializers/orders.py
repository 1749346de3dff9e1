"""`write` produces orders with Confluent's serializers, and `read` prints what its deserializers make of a topic."""

import json
import sys

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.error import SchemaRegistryError
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format, timestamp_pb2

FIRST = {"item": {"name": "spool"}, "count": 3}
SECOND = {**FIRST, "note": "grün"}

action, bootstrap, url = sys.argv[1:]


def connect():
    """A client with empty caches."""
    return SchemaRegistryClient({"url": url})


def order_class(version):
    """What protoc would generate. Order is the second message, and has a type that needs no reference."""

    def field(number, name, kind):
        kind = f'TYPE_MESSAGE type_name: "{kind}"' if "." in kind else kind
        return f'field {{ name: "{name}" number: {number} label: LABEL_OPTIONAL type: {kind} }}'

    item = f'name: "shop/item.proto" message_type {{ name: "Item" {field(1, "name", "TYPE_STRING")} }}'
    order = f"""
        name: "shop/order.proto" dependency: ["shop/item.proto", "google/protobuf/timestamp.proto"]
        message_type {{ name: "Cart" }}
        message_type {{
            name: "Order"
            {field(1, "item", ".shop.Item")}
            {field(2, "count", "TYPE_STRING" if version == "incompatible" else "TYPE_INT32")}
            {field(3, "note", "TYPE_STRING") if version != "first" else ""}
            {field(4, "paid", ".google.protobuf.Timestamp")}
        }}"""
    pool = descriptor_pool.DescriptorPool()
    pool.AddSerializedFile(timestamp_pb2.DESCRIPTOR.serialized_pb)
    for text in item, order:
        pool.Add(text_format.Parse(f'syntax: "proto3" package: "shop" {text}', descriptor_pb2.FileDescriptorProto()))
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def schema(case, version):
    return Schema(case[version], case["type"], [SchemaReference(case["reference"], case["reference"], 1)])


def serialize(registry, case, version, order, conf=None):
    """Returns a value and its headers."""
    context = SerializationContext(case["type"], MessageField.VALUE, [])
    if case["type"] == "AVRO":
        serializer = AvroSerializer(registry, schema(case, version), conf=conf)
    elif case["type"] == "JSON":
        serializer = JSONSerializer(schema(case, version), registry, conf=conf)
    else:
        order = order_class(version)(**order)
        serializer = ProtobufSerializer(type(order), registry, conf=conf)
    return serializer(order, context), context.headers


def send(producer, topic, value, headers):
    """Returns the broker's error code, or None."""
    errors = []
    producer.produce(topic, value, headers=headers, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(60) == 0
    return errors[0] and errors[0].code()


def write(case):
    topic, registry = case["type"], connect()
    # The serializer for Protobuf registers its imports by itself.
    if topic != "PROTOBUF":
        registry.register_schema(case["reference"], Schema(case["item"], topic))
    in_header = {"schema.id.serializer": header_schema_id_serializer}
    records = [
        serialize(registry, case, "first", FIRST),
        serialize(registry, case, "second", SECOND),
        serialize(connect(), case, "first", FIRST, {"auto.register.schemas": False}),
        serialize(connect(), case, "second", SECOND, in_header),
    ]
    assert [name for name, _ in records[3][1]] == ["__value_schema_id"]
    try:
        serialize(registry, case, "incompatible", {**SECOND, "count": "three"})
        raise AssertionError(f"{topic}: an incompatible schema was registered")
    except SchemaRegistryError as error:
        assert (error.http_status_code, error.error_code) == (409, 409), error
    assert registry.get_versions(f"{topic}-value") == [1, 2]
    if topic == "PROTOBUF":
        # `odradek produce` then uses a schema that came as text, which `read` needs as a descriptor.
        registry.register_schema(f"{topic}-value", schema(case, "second"))

    producer = Producer({"bootstrap.servers": bootstrap})
    for record in records:
        assert (code := send(producer, topic, *record)) is None, (topic, record, code)
    for rejected in ("other", *records[1]), ("other", *records[3]), (topic, records[3][0], []):
        assert (code := send(producer, *rejected)) == KafkaError.INVALID_RECORD, (rejected, code)


def read(case):
    topic = case["type"]
    if topic == "AVRO":
        deserializer = AvroDeserializer(connect())
    elif topic == "JSON":
        deserializer = JSONDeserializer(None, schema_registry_client=connect())
    else:
        deserializer = ProtobufDeserializer(order_class("second"), schema_registry_client=connect())
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
    consumer = Consumer({"bootstrap.servers": bootstrap, "fetch.wait.max.ms": 10, **settings})
    consumer.assign([TopicPartition(topic, 0, 0)])
    while not (record := consumer.poll(60)).error():
        order = deserializer(record.value(), SerializationContext(topic, MessageField.VALUE, record.headers()))
        print(json.dumps(json_format.MessageToDict(order) if topic == "PROTOBUF" else order))
    assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
    consumer.close()


for case in json.load(sys.stdin):
    {"write": write, "read": read}[action](case)
