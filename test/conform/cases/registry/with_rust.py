"""Reads the record of the Rust client's serializer with confluent-kafka, and writes the same value.

The arguments are the format, and whether the schema id is in a `prefix` or a `header`.
"""

import importlib
import sys
import tempfile
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path

from confluent_kafka.schema_registry import Schema, SchemaReference, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from fixture import FIRST, SECOND, decode, fetch, produce, registry
from grpc_tools import protoc

SCHEMAS = Path(__file__).parents[4] / "shell/client/tests/suite/schemas/shop"


def with_reference(kind, file, name, referenced):
    version = registry(FIRST).lookup_schema(name, Schema((SCHEMAS / referenced).read_text(), kind)).version
    return Schema((SCHEMAS / file).read_text(), kind, [SchemaReference(name, name, version)])


def avro(conf):
    value = {
        "item": "káva",
        "price": {"cents": -250},
        "size": "LARGE",
        "note": "to go",
        "weights": [1.5, 2.0],
        "extras": {"milk": 1},
        "placed_at": datetime(2024, 5, 1, 8, tzinfo=UTC),
        "total": Decimal("-12.30"),
        "signature": b"\0\xff",
    }
    schema = with_reference("AVRO", "order.avsc", "shop.Money", "money.avsc")
    return value, AvroDeserializer(registry(SECOND)), AvroSerializer(registry(FIRST), schema, conf=conf)


def json(conf):
    schema = with_reference("JSON", "order.json", "money.json", "money.json")
    deserializer = JSONDeserializer(None, schema_registry_client=registry(SECOND))
    return {"item": "káva", "price": {"cents": -250}}, deserializer, JSONSerializer(schema, registry(FIRST), conf=conf)


def protobuf(conf):
    with tempfile.TemporaryDirectory() as directory:
        arguments = [f"-I{SCHEMAS.parent}", f"--python_out={directory}", "shop/money.proto", "shop/order.proto"]
        assert protoc.main(["protoc", *arguments]) == 0
        sys.path.insert(0, directory)
        order = importlib.import_module("shop.order_pb2").Basket.Order
    deserializer = ProtobufDeserializer(order, schema_registry_client=registry(SECOND))
    return order(item="káva", price={"cents": -250}), deserializer, ProtobufSerializer(order, registry(FIRST), conf)


place = {"prefix": {}, "header": {"schema.id.serializer": header_schema_id_serializer}}[sys.argv[2]]
expected, reader, writer = {"avro": avro, "json": json, "protobuf": protobuf}[sys.argv[1]](place)
received = decode(reader, fetch(1))
assert received == [expected], received
produce(writer, expected)
