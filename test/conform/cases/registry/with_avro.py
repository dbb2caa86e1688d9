"""confluent-kafka with Avro. The argument puts the schema id in a `prefix` or a `header`, or uses the `latest` one."""

import json
import sys
import uuid

from confluent_kafka.schema_registry import Schema, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from fixture import FIRST, SECOND, SUBJECT, THIRD, decode, fetch, produce, refuse, registry, require_versions


def order(*fields):
    return json.dumps({"type": "record", "name": "Order", "namespace": "shop", "fields": fields})


ITEM = {"name": "item", "type": "string"}
OLD = order(ITEM)
NEW = order(ITEM, {"name": "quantity", "type": "int", "default": 1})
INCOMPATIBLE = order(ITEM, {"name": "customer", "type": "string"})
# The deserializer refuses a value of under six bytes, even if its id is in a header.
TEA, COFFEE = {"item": "sencha"}, {"item": "káva", "quantity": 2}


def evolve(conf):
    produce(AvroSerializer(registry(FIRST), OLD, conf=conf), TEA)
    produce(AvroSerializer(registry(SECOND), NEW, conf=conf), COFFEE)
    refuse(AvroSerializer(registry(FIRST), INCOMPATIBLE, conf=conf), {**TEA, "customer": "Ada"}, "customer")
    messages = fetch(2)
    assert decode(AvroDeserializer(registry(THIRD)), messages) == [TEA, COFFEE]
    assert decode(AvroDeserializer(registry(THIRD), NEW), messages) == [{**TEA, "quantity": 1}, COFFEE]
    return messages


def prefix():
    require_versions(evolve({}), [1, 2])


def header():
    messages = evolve({"schema.id.serializer": header_schema_id_serializer})
    for version, message in enumerate(messages, 1):
        guid = uuid.UUID(registry(THIRD).get_version(SUBJECT, version).guid)
        assert message.headers() == [("__value_schema_id", b"\1" + guid.bytes)], message.headers()
    assert messages[0].value() == b"\x0csencha", messages[0].value()


def latest():
    conf = {"auto.register.schemas": False, "use.latest.version": True}
    for schema, value in [(OLD, TEA), (NEW, COFFEE)]:
        registry(FIRST).register_schema(SUBJECT, Schema(schema, "AVRO"))
        produce(AvroSerializer(registry(SECOND), conf=conf), value)
    messages = fetch(2)
    require_versions(messages, [1, 2])
    deserializer = AvroDeserializer(registry(THIRD), conf={"use.latest.version": True})
    assert decode(deserializer, messages) == [{**TEA, "quantity": 1}, COFFEE]


{"prefix": prefix, "header": header, "latest": latest}[sys.argv[1]]()
