"""confluent-kafka with a JSON Schema that refers to another subject."""

import json

from confluent_kafka.schema_registry import Schema, SchemaReference
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from fixture import FIRST, SECOND, THIRD, TOPIC, decode, fetch, produce, refuse, registry, require_versions


def closed(title, **properties):
    """An open object could not gain a property."""
    draft = "http://json-schema.org/draft-07/schema#"
    return json.dumps(
        {"$schema": draft, "title": title, "type": "object", "properties": properties, "additionalProperties": False}
    )


def order(**properties):
    text = closed("Order", item={"type": "string"}, price={"$ref": "money.json"}, **properties)
    return Schema(text, "JSON", [SchemaReference("money.json", TOPIC + "-money", 1)])


TEA, COFFEE = {"item": "sencha", "price": {"cents": 250}}, {"item": "káva", "quantity": 2}

registry(SECOND).register_schema(TOPIC + "-money", Schema(closed("Money", cents={"type": "integer"}), "JSON"))
produce(JSONSerializer(order(), registry(FIRST)), TEA)
produce(JSONSerializer(order(quantity={"type": "integer"}), registry(SECOND)), COFFEE)
refuse(JSONSerializer(order(quantity={"type": "string"}), registry(FIRST)), TEA, "quantity")
messages = fetch(2)
require_versions(messages, [1, 2])
# Without a schema of its own, it validates against the writer's.
assert decode(JSONDeserializer(None, schema_registry_client=registry(THIRD)), messages) == [TEA, COFFEE]
