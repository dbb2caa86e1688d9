"""Cases in which Kafka deletes, throttles and reads slowly while it is copied."""

import json
import random
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

from confluent_kafka.admin import NewTopic
from harness import log, output_of

from applications import compile_java, has_members, streams_application
from clients import TIMEOUT_SECONDS, Site, eventually, finish
from clusters import KraftKafka, Testbed, kafka_settings
from empty_responses import TABLE, TIERED, tiered_kafka, write_history, write_table
from link import Link

FULL, PARTITIONS = "clicks", 12
CUSTOMERS = 20


def retention_limit(bed: Testbed) -> None:
    prompt = {"log.initial.task.delay.ms": 500, "log.retention.check.interval.ms": 500}
    source = bed.site(KraftKafka(None), 1, {**kafka_settings(1), **prompt})
    link = Link(source, bed.vltava(1))
    with at_retention_limit(source):
        link.create("--rate", "6M")
        await_safe_point(link)
    verify_and_promote(link)


def streams_join(bed: Testbed) -> None:
    source = bed.kafka()
    link, orders = Link(source, bed.vltava(1)), Orders(bed, source)
    with streams_application(bed, "OrderJoin", source, "state"):
        orders.add(source)
        link.create()
        await_safe_point(link)
        orders.add_during_pause(link)
    orders.move(link)


def everything_at_once(bed: Testbed) -> None:
    """The link has default options."""
    slow = bed.directory / "slow"
    source = tiered_kafka(bed, slow)
    write_history(source)
    table, orders = write_table(source), Orders(bed, source)
    client = ["--entity-type", "clients", "--entity-name", "vltava-mirror"]
    quota = ["--alter", *client, "--add-config", f"consumer_byte_rate={6 << 20}"]
    output_of(bed.options.broker, "kafka-configs", "--bootstrap-server", source.servers, *quota)
    link = Link(source, bed.vltava())
    with streams_application(bed, "OrderJoin", source, "state"):
        orders.add(source)
        with at_retention_limit(source):
            slow.write_text("1000")
            link.create()
            orders.add(source)
            time.sleep(20)
            # Kafka abandons a read after 500 ms.
            slow.write_text("200")
            orders.add(source)
            await_safe_point(link)
        orders.add_during_pause(link)
    orders.move(link)
    assert link.destination.read(TABLE) == table
    assert len(link.destination.read(TIERED)) == sum(source.ends(TIERED).values())


@contextmanager
def at_retention_limit(source: Site) -> Iterator[None]:
    """Fills a topic, and goes on writing 2 MB/s to it."""
    configs = {"retention.bytes": str(12 << 20), "segment.bytes": str(1 << 20)}
    finish(source.admin.create_topics([NewTopic(FULL, PARTITIONS, 1, config=configs)]))
    producer, value, stopped = source.producer(), random.Random(1).randbytes(16_700), Event()

    def write_round() -> None:
        for index in range(PARTITIONS):
            producer.produce(FULL, value, partition=index)
        assert producer.flush(TIMEOUT_SECONDS) == 0

    def keep_writing() -> None:
        due = time.monotonic()
        while not stopped.wait((due := due + 0.1) - time.monotonic()):
            write_round()

    for _ in range(850):
        write_round()
    eventually("retention has begun", lambda: all(source.starts(FULL).values()))
    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(keep_writing)
        try:
            yield
        finally:
            stopped.set()
    writer.result()


class Orders:
    """The input of the join. Each order must get exactly one result."""

    def __init__(self, bed: Testbed, source: Site) -> None:
        self.bed, self.count = bed, 0
        compile_java(bed, "OrderJoin")
        for topic in ("orders", "customers", "joined"):
            source.create(topic)
        self.write(source, "customers", {f"c{number}": f"name-{number}" for number in range(CUSTOMERS)})

    @staticmethod
    def write(site: Site, topic: str, entries: dict[str, str]) -> None:
        producer = site.producer({"partitioner": "murmur2"})
        for key, value in entries.items():
            producer.produce(topic, value, key)
        assert producer.flush(TIMEOUT_SECONDS) == 0

    def add(self, site: Site) -> None:
        self.write(site, "orders", {str(it): f"c{it % CUSTOMERS}" for it in range(self.count, self.count + 300)})
        self.count += 300
        eventually("all are joined", lambda: len({it.key for it in site.read("joined").values()}) == self.count)
        joined = [(int(it.key or b""), it.value) for it in site.read("joined").values() if it.value]
        # The first orders race with their customers, and Streams may join them twice.
        later = sorted(it for it in joined if it[0] >= 300)
        assert later == [(it, b"name-%d" % (it % CUSTOMERS)) for it in range(300, self.count)]

    def add_during_pause(self, link: Link) -> None:
        source = link.source
        purged = next(it for it in source.admin.list_topics(timeout=10).topics if "SUBSCRIPTION-REGISTRATION" in it)
        link.catch_up(*(it for it in source.admin.list_topics(timeout=10).topics if not it.startswith("__")))
        link.run("pause")
        while source.starts(purged)[0] <= link.destination.ends(purged)[0]:
            self.add(source)
        link.run("resume")
        await_safe_point(link)

    def move(self, link: Link) -> None:
        eventually("the group is empty", lambda: not has_members(link.source, "order-join"))
        verify_and_promote(link)
        with streams_application(self.bed, "OrderJoin", link.destination, "empty-state"):
            self.add(link.destination)
        log(f"  {self.count} orders were joined")


def await_safe_point(link: Link) -> None:
    """Waits for one from after this call, and fails if a partition stops."""
    started = time.monotonic()

    def is_reached() -> bool:
        elapsed_ms = 1000 * (time.monotonic() - started)
        status = json.loads(link.run("describe", "--json"))
        assert status["state"] != "stopped", status["problems"]
        return status["safe_point_age_ms"] is not None and status["safe_point_age_ms"] < elapsed_ms

    link.wait_until("the link makes a safe point", is_reached)


def verify_and_promote(link: Link) -> None:
    await_safe_point(link)
    log(f"  {link.run('verify').splitlines()[-1]}")
    log(f"  {link.run('promote').splitlines()[0]}")
