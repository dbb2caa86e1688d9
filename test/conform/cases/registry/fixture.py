"""What the Python cases of the schema registry share: a client for each node, a producer and a consumer."""

import os
import time

from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError
from confluent_kafka.serialization import MessageField, SerializationContext

BOOTSTRAP, TOPIC = os.environ["BOOTSTRAP"], os.environ["TOPIC"]
FIRST, SECOND, THIRD = os.environ["REGISTRIES"].split(",")
SUBJECT = TOPIC + "-value"


def registry(url):
    """A client with empty caches."""
    return SchemaRegistryClient({"url": url})


def produce(serializer, value):
    """Returns the delivered record."""
    headers, results = [], []
    payload = serializer(value, SerializationContext(TOPIC, MessageField.VALUE, headers))
    producer = Producer({"bootstrap.servers": BOOTSTRAP})
    producer.produce(TOPIC, payload, headers=headers, on_delivery=lambda *result: results.append(result))
    producer.flush(30)
    [(error, message)] = results
    assert error is None, error
    return message


def refuse(serializer, value, field):
    """Requires that the serializer's schema is incompatible because of this field, and is not stored."""
    before = registry(THIRD).get_versions(SUBJECT)
    try:
        serializer(value, SerializationContext(TOPIC, MessageField.VALUE, []))
    except SchemaRegistryError as error:
        assert error.http_status_code == 409 and field in error.error_message, error
    else:
        raise AssertionError("an incompatible schema was registered")
    assert registry(THIRD).get_versions(SUBJECT) == before


def fetch(count):
    options = {"group.id": TOPIC, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "fetch.wait.max.ms": 10, **options})
    consumer.subscribe([TOPIC])
    messages, deadline = [], time.monotonic() + 60
    while len(messages) < count:
        assert time.monotonic() < deadline, f"received {len(messages)} of {count} records"
        messages += consumer.consume(count - len(messages), 0.1)
    consumer.close()
    assert not any(message.error() for message in messages), [message.error() for message in messages]
    return messages


def decode(deserializer, messages):
    return [
        deserializer(message.value(), SerializationContext(TOPIC, MessageField.VALUE, message.headers()))
        for message in messages
    ]


def require_versions(messages, versions):
    """Requires that each record starts with the id of its version."""
    ids = [registry(THIRD).get_version(SUBJECT, version).schema_id for version in versions]
    assert len(set(ids)) == len(set(versions)), ids
    assert [message.value()[:5] for message in messages] == [b"\0" + number.to_bytes(4, "big") for number in ids]
