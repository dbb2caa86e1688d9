"""The registry accepts the schemas that protoc accepts, and its text and descriptor mean what protoc's do."""

import base64
import tempfile
from importlib import resources
from pathlib import Path

from confluent_kafka.schema_registry import Schema, SchemaRegistryError
from fixture import FIRST, SUBJECT, registry
from google.protobuf.descriptor_pb2 import FileDescriptorProto, FileDescriptorSet
from grpc_tools import protoc

CORPUS = Path(__file__).resolve().parents[4] / "pure/schema/src/protobuf/tests/dialects.txt"


def compiled(text):
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "default").write_text(text)
        paths = [f"-I{directory}", f"-I{resources.files('grpc_tools') / '_proto'}"]
        if protoc.main(["protoc", *paths, "--retain_options", f"-o{directory}/out", "default"]) != 0:
            return None
        return FileDescriptorSet.FromString(Path(directory, "out").read_bytes()).file[0]


def register(subject, text):
    try:
        return client.register_schema(subject, Schema(text, "PROTOBUF"))
    except SchemaRegistryError as error:
        assert error.error_code == 42201, error
        return None


client = registry(FIRST)
for number, line in enumerate(CORPUS.read_text().splitlines()):
    verdict, source = line.split(" ", 1)
    name = f"{SUBJECT}-{number}"
    expected, schema_id = compiled(source), register(name, source)
    assert (expected is not None) == (schema_id is not None) == (verdict == "valid"), line
    if expected is not None:
        client.clear_caches()
        assert compiled(client.get_schema(schema_id).schema_str) == expected, line
        client.clear_caches()
        serialized = base64.b64decode(client.get_schema(schema_id, fmt="serialized").schema_str)
        assert FileDescriptorProto.FromString(serialized) == expected, line
        assert register(name, base64.b64encode(expected.SerializeToString()).decode()) == schema_id, line
