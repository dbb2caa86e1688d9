"""Writes or checks offsets FIRST to END of each partition of the topic `volume`. Arguments: write|read FIRST END.

A value is a slice of the file `pool` that depends on the partition and offset. Volume.java checks the same records.
"""

import os
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

TOPIC, PARTITIONS, VALUE_BYTES = "volume", 3, 10_000
IDLE_SECONDS_MAX = 120
POOL = Path("pool").read_bytes()
CLIENT = {"bootstrap.servers": os.environ["BOOTSTRAP"]}


def record(partition, offset):
    start = (offset * PARTITIONS + partition) * 104_729 % (len(POOL) - VALUE_BYTES)
    return f"{partition}-{offset}".encode(), POOL[start : start + VALUE_BYTES]


def write(first, end):
    failures = []

    def on_delivery(error, message):
        if error or message.key() != f"{message.partition()}-{message.offset()}".encode():
            failures.append((error, message.key(), message.offset()))

    producer = Producer({**CLIENT, "enable.idempotence": True, "linger.ms": 20})
    for offset in range(first, end):
        for partition in range(PARTITIONS):
            key, value = record(partition, offset)
            producer.produce(TOPIC, value, key, partition, on_delivery=on_delivery)
        while len(producer) > 3000:
            producer.poll(0.05)
    assert producer.flush(IDLE_SECONDS_MAX) == 0 and not failures, failures[:3]


def read(first, end):
    strict = {"enable.auto.commit": False, "auto.offset.reset": "error", "check.crcs": True}
    consumer = Consumer({**CLIENT, **strict, "group.id": "volume", "fetch.queue.backoff.ms": 10})
    consumer.assign([TopicPartition(TOPIC, partition, first) for partition in range(PARTITIONS)])
    positions, last = [first] * PARTITIONS, time.monotonic()
    while min(positions) < end:
        assert time.monotonic() - last < IDLE_SECONDS_MAX, f"no progress at {positions}"
        for message in consumer.consume(500, 0.1):
            assert not message.error(), message.error()
            partition, offset = message.partition(), message.offset()
            assert offset == positions[partition], f"{partition}: expected {positions[partition]}, got {offset}"
            assert (message.key(), message.value()) == record(partition, offset), f"{partition}-{offset} differs"
            positions[partition], last = offset + 1, time.monotonic()
    assert positions == [end] * PARTITIONS, positions
    consumer.close()


{"write": write, "read": read}[sys.argv[1]](int(sys.argv[2]), int(sys.argv[3]))
