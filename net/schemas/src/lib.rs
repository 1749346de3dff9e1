//! Avro, Protobuf and JSON Schema, without I/O.
