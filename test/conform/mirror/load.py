"""Concurrent producers, one per codec, whose commits, aborts and plain batches interleave in every partition."""

import random
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from threading import Event

from confluent_kafka import KafkaException, Producer

from clients import TIMEOUT_SECONDS, Site

TRANSACTIONAL_CODECS = ("none", "lz4", "zstd")
PLAIN_CODECS = ("gzip", "snappy")
PAUSE_SECONDS = 0.5


@contextmanager
def running(site: Site, topics: list[str]) -> Iterator[None]:
    """Leaves no transaction open."""
    stopped = Event()
    with ThreadPoolExecutor(len(TRANSACTIONAL_CODECS + PLAIN_CODECS)) as pool:
        writers = [pool.submit(write_transactions, site, topics, codec, stopped) for codec in TRANSACTIONAL_CODECS]
        writers += [pool.submit(write_plain, site, topics, codec, stopped) for codec in PLAIN_CODECS]
        try:
            yield
        finally:
            stopped.set()
    for writer in writers:
        writer.result()


def write_transactions(site: Site, topics: list[str], codec: str, stopped: Event) -> None:
    generator = random.Random(codec)
    while True:
        # After a failure, the next producer with this id ends the open transaction.
        producer = site.transactional_producer(f"load-{codec}", {"compression.type": codec})
        with suppress(KafkaException):
            while not stopped.is_set():
                producer.begin_transaction()
                write_batches(producer, topics, generator)
                stopped.wait(PAUSE_SECONDS)
                end = producer.abort_transaction if generator.random() < 0.3 else producer.commit_transaction
                end(TIMEOUT_SECONDS)
            return


def write_plain(site: Site, topics: list[str], codec: str, stopped: Event) -> None:
    generator = random.Random(codec)
    producer = site.producer({"compression.type": codec, "enable.idempotence": False})
    while not stopped.wait(PAUSE_SECONDS):
        write_batches(producer, topics, generator)


def write_batches(producer: Producer, topics: list[str], generator: random.Random) -> None:
    for topic in topics:
        for _ in range(15):
            value = None if generator.random() < 0.05 else generator.randbytes(8).hex() * generator.randrange(20)
            producer.produce(topic, value, f"key-{generator.randrange(200)}", headers={"id": generator.randbytes(4)})
    producer.flush(TIMEOUT_SECONDS)
