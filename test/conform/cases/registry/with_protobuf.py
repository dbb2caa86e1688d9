"""confluent-kafka with Protobuf classes from protoc, whose schema imports another file and a built-in type.

This client sends and expects descriptors where others use text. With the argument `descriptor` it registers its own
schemas. With `text` they are registered as text beforehand, and it looks them up.
"""

import importlib
import multiprocessing
import sys
import tempfile
from importlib import resources
from pathlib import Path

from confluent_kafka.schema_registry import Schema, SchemaReference
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from fixture import FIRST, SECOND, SUBJECT, THIRD, decode, fetch, produce, refuse, registry, require_versions
from google.protobuf import json_format
from grpc_tools import protoc

MONEY = 'syntax = "proto3"; package shop; message Money { int64 cents = 1; }'
# Order is not the first message, so that records carry an index.
ORDER = """syntax = "proto3";
package shop;
import "shop/money.proto";
import "google/protobuf/timestamp.proto";
option java_multiple_files = true;
message Receipt { bytes signature = 1; }
message Order {
  enum Size { SMALL = 0; LARGE = 1; }
  string item = 1;
  Money price = 2;
  google.protobuf.Timestamp placed_at = 3;
  map<string, Size> cups = 4;
  oneof delivery { string address = 5; int32 table = 6; }
  ADDED
}
"""
OLD, NEW, INCOMPATIBLE = (
    ORDER.replace("ADDED", field) for field in ["", "optional int32 quantity = 7;", "optional string quantity = 7;"]
)
TEA = {"item": "tea", "price": {"cents": "250"}, "placedAt": "2024-05-01T08:00:00Z", "cups": {"a": "LARGE"}, "table": 4}
COFFEE = {"item": "káva", "quantity": 2}


def application(function, text, *arguments, money=MONEY):
    """Calls the function with the class of this schema, in a new process: one process can load only one version."""
    with tempfile.TemporaryDirectory() as directory, multiprocessing.get_context("fork").Pool(1) as pool:
        Path(directory, "shop").mkdir()
        Path(directory, "shop/money.proto").write_text(money)
        Path(directory, "shop/order.proto").write_text(text)
        options = [f"-I{directory}", f"-I{resources.files('grpc_tools') / '_proto'}", f"--python_out={directory}"]
        assert protoc.main(["protoc", *options, "shop/money.proto", "shop/order.proto"]) == 0, text
        return pool.apply(load, (directory, function, arguments))


def load(directory, function, arguments):
    sys.path.insert(0, directory)
    try:
        return function(importlib.import_module("shop.order_pb2").Order, *arguments)
    except Exception as error:
        # The client's errors cannot be unpickled, which would hang the pool.
        raise AssertionError(repr(error)) from error


def write(order, url, value, conf):
    client, message = registry(url), json_format.ParseDict(value, order())
    written = produce(ProtobufSerializer(order, client, conf), message)
    # A deserializer that shares the client uses the response that the serializer has cached.
    assert decode(ProtobufDeserializer(order, schema_registry_client=client), [written]) == [message]


def write_refused(order):
    refuse(ProtobufSerializer(order, registry(FIRST)), order(), "quantity")


def read(order):
    messages = fetch(2)
    require_versions(messages, [1, 2])
    values = decode(ProtobufDeserializer(order, schema_registry_client=registry(THIRD)), messages)
    return [json_format.MessageToDict(value) for value in values]


def describe(order):
    return order.DESCRIPTOR.file.serialized_pb


def descriptor():
    application(write, OLD, FIRST, TEA, {})
    application(write, NEW, SECOND, COFFEE, {})


def text():
    registry(FIRST).register_schema(SUBJECT + "-money", Schema(MONEY, "PROTOBUF"))
    references = [SchemaReference("shop/money.proto", SUBJECT + "-money", 1)]
    registry(FIRST).register_schema(SUBJECT, Schema(OLD, "PROTOBUF", references), normalize_schemas=True)
    lookup = {"normalize.schemas": True, "reference.subject.name.strategy": money_subject}
    application(write, OLD, SECOND, TEA, {"auto.register.schemas": False, **lookup})
    registry(FIRST).register_schema(SUBJECT, Schema(NEW, "PROTOBUF", references))
    application(write, NEW, SECOND, COFFEE, {"auto.register.schemas": False, "use.latest.version": True})


def money_subject(_context, _file):
    return SUBJECT + "-money"


{"descriptor": descriptor, "text": text}[sys.argv[1]]()
application(write_refused, INCOMPATIBLE)
assert application(read, NEW) == [TEA, COFFEE]

# The text that other clients receive compiles to the same descriptor. The built-in type is no reference.
stored = registry(THIRD).get_latest_version(SUBJECT).schema
[reference] = stored.references
assert reference.name == "shop/money.proto", reference
money = registry(THIRD).get_version(reference.subject, reference.version).schema.schema_str
assert application(describe, stored.schema_str, money=money) == application(describe, NEW), stored.schema_str
