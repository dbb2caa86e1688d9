"""Many idle partitions, large metadata changes, and more writes than a disk takes."""

import time
from collections.abc import Iterator

from harness import BenchError, machine
from harness.load import Load, Topic
from harness.trial import Group, Trial
from scenarios import latency, lifecycle, replication, throughput

TOPICS_PER_REQUEST = 1000
# Covers one checkpoint interval.
IDLE_SECONDS = 60
# Bounds the disk usage of `overload` to about 20 GB.
SHORT_RETENTION = {
    "log.retention.bytes": 256 << 20,
    "log.segment.bytes": 128 << 20,
    "log.segment.delete.delay.ms": 1000,
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 1000,
}
DISRUPTIONS = {
    "elections": "this node is the active controller",
    "fencings": "fencing broker",
    "stuck shards": "has not responded",
}


def batches(prefix: str, count: int) -> Iterator[Topic]:
    for first in range(0, count, TOPICS_PER_REQUEST):
        numbers = range(first, min(count, first + TOPICS_PER_REQUEST))
        yield Topic(",".join(f"{prefix}-{number}" for number in numbers), 1)


def create(trial: Trial, prefix: str, count: int) -> None:
    for batch in batches(prefix, count):
        trial.run(Load("create", batch, replicas=3))


def disruptions(trial: Trial) -> dict[str, int]:
    logs = "".join((node.directory / "output.log").read_text(errors="replace") for node in trial.cluster.nodes)
    return {name: logs.count(line) for name, line in DISRUPTIONS.items()}


def record_disruptions(trial: Trial, before: dict[str, int]) -> None:
    for name, count in disruptions(trial).items():
        trial.record(name, count - before[name])


def record_idle(trial: Trial) -> None:
    time.sleep(trial.seconds(5))
    before, seconds = trial.cluster.cpu_seconds(), trial.seconds(IDLE_SECONDS)
    time.sleep(seconds)
    trial.record("idle CPU, % of a core", (trial.cluster.cpu_seconds() - before) / seconds * 100)
    trial.record("RSS, MiB", trial.cluster.memory_mib())


def idle(trial: Trial) -> None:
    active = latency.fixed_rate(trial, trial.topic(1), rate=1000, seconds=14)
    trial.topic(6, f"failover-{trial.round}")
    trial.record("p99 alone, ms", trial.measure(active)["p99"])
    create(trial, "idle", trial.count(50_000))
    record_idle(trial)
    trial.record("p99 beside them, ms", trial.measure(active)["p99"])
    replication.failover(trial)


def churn(trial: Trial) -> None:
    trial.topic(1)
    before, start, count = disruptions(trial), time.monotonic(), trial.count(100)
    topics = [Topic(f"churn-{number}", 1000) for number in range(count)]
    for topic in topics:
        trial.run(Load("create", topic, replicas=3))
    for topic in topics:
        trial.run(Load("delete", topic))
    trial.record("create and delete, s", time.monotonic() - start)
    record_disruptions(trial, before)


def overload(trial: Trial) -> None:
    topic = trial.topic(16)
    before = disruptions(trial)
    throughput.record(trial, trial.measure(throughput.bulk(topic, trial.seconds(600))))
    record_disruptions(trial, before)


def million(trial: Trial) -> None:
    start = time.monotonic()
    for number in range(trial.count(100)):
        trial.cli("topic", "create", f"large-{number}", "--partitions", 10_000)
    trial.record("create, s", time.monotonic() - start)
    record_idle(trial)
    trial.record("peak RSS, MiB", trial.cluster.memory_mib("VmHWM"))
    topic = trial.topic(1)
    trial.cluster.kill(trial.cluster.nodes[0])
    trial.record("first ack after kill -9, ms", lifecycle.time_acks(trial, topic, trial.cluster.start())["first_ack"])
    trial.record("peak RSS after kill -9, MiB", trial.cluster.memory_mib("VmHWM"))


def slow_disk(trial: Trial) -> None:
    """Floods a partition on the slow disk, and measures the latency of one on the other."""
    assert trial.cluster.slow_directory
    topics: dict[bool, Topic] = {}
    for number in range(8):
        topic = trial.topic(1, f"disk-{number}")
        trial.run(throughput.bulk(topic, seconds=10, records=1))
        topics[bool(machine.files(trial.cluster.slow_directory, f"{topic.name}-0/*"))] = topic
    if len(topics) < 2:
        raise BenchError("all topics were placed in one log directory")
    probe = latency.fixed_rate(trial, topics[False], rate=500, seconds=25)
    trial.record("p99 alone, ms", trial.measure(probe)["p99"])
    with trial.start(throughput.bulk(topics[True], trial.seconds(60))) as flood:
        # Until then the page cache absorbs the writes.
        time.sleep(trial.seconds(30))
        result = trial.run(probe)
        flood.result()
    for percentile in ("p50", "p99"):
        trial.record(f"{percentile} beside the flood, ms", result[percentile])


GROUPS = [
    Group("idle-partitions", {"idle-50000p": idle}, nodes=3),
    Group("churn", {"churn-100000p": churn}, nodes=3),
    Group("overload", {"rf3-overload": overload}, nodes=3, settings=SHORT_RETENTION),
    Group("million", {"million-partitions": million}),
    Group("slow-disk", {"slow-disk-flood": slow_disk}, latency.warm_up, has_slow_disk=True),
]
