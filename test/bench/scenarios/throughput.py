"""Producing and consuming as fast as the client can."""

import json
from functools import partial

from harness import machine
from harness.load import CONSUMER, IDEMPOTENT, Load, Properties, Result, Topic
from harness.trial import Group, Trial

ACKS_1: Properties = {"acks": 1}


def bulk(
    topic: Topic, seconds: float, records: int | None = None, size: int = 1024, properties: Properties = IDEMPOTENT
) -> Load:
    # Five requests in flight, as in the Java client. librdkafka's default floods the broker with tiny requests.
    properties = {"linger.ms": 5, "max.in.flight.requests.per.connection": 5, **properties}
    return Load(
        "produce", topic, properties, producers=1, size=size, run_length=65536 // size, records=records, seconds=seconds
    )


def record(trial: Trial, result: Result) -> None:
    trial.record("CPU, s/GB", result["cpu"] / result["bytes"] * 1e9)
    trial.record("CPU, % of a core", result["cpu"] / result["seconds"] * 100)
    trial.record("MB/s", result["bytes"] / result["seconds"] / 1e6)
    trial.record("records/s", result["records"] / result["seconds"])
    trial.record("peak RSS, MiB", trial.cluster.memory_mib("VmHWM"))


def warm_up(trial: Trial) -> None:
    topic = trial.topic(16, "warm-up")
    trial.warm_up(bulk(topic, trial.seconds(2)), "bytes")
    if trial.warm_up_seconds:
        trial.run(bulk(topic, trial.warm_up_seconds / 4, size=100))
    trial.delete(topic)


def measure_produce(trial: Trial, topic: Topic, load: Load) -> None:
    before = trial.cluster.disk_bytes(topic.name)
    result = trial.measure(load, writes_in_bulk=True)
    record(trial, result)
    trial.record("disk bytes per payload byte", (trial.cluster.disk_bytes(topic.name) - before) / result["bytes"])


def produce(trial: Trial, size: int = 1024, properties: Properties = IDEMPOTENT, codec: str = "none") -> None:
    topic = trial.topic(16, f"bench-{trial.scenario}-{trial.round}")
    records = trial.count((700_000_000 if size == 1024 else 250_000_000) // size)
    load = bulk(topic, trial.seconds(8), records, size, {**properties, "compression.type": codec})
    measure_produce(trial, topic, load)
    trial.delete(topic)


def produce_to_partitions(trial: Trial, partitions: int) -> None:
    topic = trial.topic(partitions)
    measure_produce(trial, topic, bulk(topic, trial.seconds(8), trial.count(400_000_000 // 1024)))


def saturate(trial: Trial) -> None:
    """The Rust client costs less per byte than librdkafka, so the broker's core or its disk is the limit."""
    topic = trial.topic(16, "saturate")

    def load() -> Result:
        records = trial.count(2_000_000)
        summary: Result = json.loads(trial.cli("perf", "produce", topic.name, "--num-records", records, "--json"))
        return summary

    record(trial, trial.measure(load, writes_in_bulk=True))
    trial.delete(topic)


def prepare_consumer(trial: Trial, size: int) -> Load:
    """Fills a topic, reads it once, and returns the load that reads it again."""
    topic = trial.topic(16, f"filled-{size}")
    if topic not in trial.filled:
        records = trial.count((700_000_000 if size == 1024 else 200_000_000) // size)
        trial.filled[topic] = int(trial.run(bulk(topic, 20, records, size))["records"])
    properties = {
        **CONSUMER,
        "enable.auto.offset.store": "false",
        "queued.max.messages.kbytes": 131072,
        "fetch.error.backoff.ms": 10,
        "fetch.queue.backoff.ms": 10,
    }
    load = Load("consume", topic, properties, records=trial.filled[topic], seconds=15)
    trial.run(load)
    return load


def consume(trial: Trial, size: int = 1024, cold: bool = False) -> None:
    load = prepare_consumer(trial, size)
    if cold:
        machine.evict_from_cache(trial.cluster.directory)
    record(trial, trial.measure(load))


GROUPS = [
    Group(
        "produce",
        {
            "produce-1k-acks1": partial(produce, properties=ACKS_1),
            "produce-1k-idem": produce,
            "produce-1k-idem-lz4": partial(produce, codec="lz4"),
            "produce-1k-idem-snappy": partial(produce, codec="snappy"),
            "produce-1k-idem-zstd": partial(produce, codec="zstd"),
            "produce-1k-idem-gzip": partial(produce, codec="gzip"),
            "produce-100b-acks1": partial(produce, size=100, properties=ACKS_1),
            "produce-100b-idem": partial(produce, size=100),
            "produce-100b-idem-lz4": partial(produce, size=100, codec="lz4"),
            "produce-100b-idem-zstd": partial(produce, size=100, codec="zstd"),
            "produce-1k-saturated": saturate,
        },
        warm_up,
    ),
    Group(
        "consume",
        {
            "consume-1k-hot": consume,
            "consume-100b-hot": partial(consume, size=100),
            "consume-1k-cold": partial(consume, cold=True),
        },
    ),
]
