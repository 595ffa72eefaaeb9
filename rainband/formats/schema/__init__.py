"""Avro and Protobuf, and the schema registry."""
