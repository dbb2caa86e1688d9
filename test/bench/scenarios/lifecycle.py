"""Startup, shutdown, crash recovery and large numbers of partitions.

A partition counts as available once it has acknowledged a record: leaders appear in metadata before their logs exist.
"""

import time
from functools import partial

from harness.load import Load, Result, Topic
from harness.trial import Group, Trial
from scenarios import throughput

FAST_RETRIES = {
    "linger.ms": 0,
    "reconnect.backoff.ms": 5,
    "reconnect.backoff.max.ms": 20,
    "retry.backoff.ms": 5,
    "topic.metadata.refresh.fast.interval.ms": 20,
}


def time_acks(trial: Trial, topic: Topic, since: float) -> Result:
    """Writes to every partition, creating the topic if necessary. Returns the milliseconds to each event."""
    result = trial.run(Load("first-ack", topic, FAST_RETRIES, replicas=None if topic in trial.topics else 1))
    trial.topics.add(topic)
    return {event: (result[event] - since) * 1e3 for event in ("listening", "first_ack", "last_ack")}


def create_partitions(trial: Trial) -> None:
    elapsed = time_acks(trial, Topic("bench-1000", 1000), time.monotonic())
    trial.record("create and write to 1,000 partitions, ms", elapsed["last_ack"])
    trial.record("RSS, MiB", trial.cluster.memory_mib())
    count = trial.count(500)
    topics = Topic(",".join(f"many-{index}" for index in range(count)), 1)
    trial.record(f"create {count} topics, ms", trial.run(Load("create", topics, replicas=1))["ready_ms"])


def first_start(trial: Trial) -> None:
    elapsed = time_acks(trial, Topic("first", 1), trial.cluster.start())
    trial.record("listening, ms", elapsed["listening"])
    trial.record("first ack, ms", elapsed["first_ack"])
    trial.record("CPU until first ack, s", trial.cluster.cpu_seconds())
    trial.record_idle_cpu()
    trial.record("idle RSS, MiB", trial.cluster.memory_mib())
    trial.record("clean shutdown, ms", trial.cluster.stop())


def restart(trial: Trial) -> None:
    topic = trial.topic(1000)
    written = trial.run(throughput.bulk(topic, seconds=600, records=trial.count(5 << 20)))
    trial.record("data, GiB", written["bytes"] / (1 << 30))
    time_acks(trial, topic, time.monotonic())
    trial.record("clean shutdown, ms", trial.cluster.stop())
    start_after(trial, topic, "clean shutdown")
    trial.run(throughput.bulk(topic, seconds=60, records=trial.count(50_000)))
    trial.cluster.kill(trial.cluster.nodes[0])
    start_after(trial, topic, "kill -9")


def start_after(trial: Trial, topic: Topic, cause: str) -> None:
    elapsed = time_acks(trial, topic, trial.cluster.start())
    trial.record(f"first ack after {cause}, ms", elapsed["first_ack"])
    trial.record(f"all partitions after {cause}, ms", elapsed["last_ack"])
    trial.record(f"CPU to start after {cause}, s", trial.cluster.cpu_seconds())


GROUPS = [
    Group(
        "partitions",
        {
            "topics-1000": create_partitions,
            "produce-1p": partial(throughput.produce_to_partitions, partitions=1),
            "produce-64p": partial(throughput.produce_to_partitions, partitions=64),
            "produce-1000p": partial(throughput.produce_to_partitions, partitions=1000),
        },
        throughput.warm_up,
    ),
    Group("start", {"start": first_start}, started=False),
    Group("restart", {"restart-5g-1000p": restart}),
]
