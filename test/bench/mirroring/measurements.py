"""What is measured."""

import math
import os
import time
from collections.abc import Callable
from typing import NamedTuple

from harness import log, machine
from harness.load import Topic
from harness.results import Results
from mirroring import network
from mirroring.copiers import Copier, Job, Link
from mirroring.testbed import Testbed, servers

PARTITIONS = 12
# A connection needs a partition of its own.
DISTANT_PARTITIONS = 48
STEADY_RECORDS_PER_SECOND = 2000
DISTANT_SECONDS_MAX = 10


class Backlog(NamedTuple):
    records: int
    record_bytes: int
    codec: str


BACKLOGS = {
    "1k": Backlog(600_000, 1024, "none"),
    "1k-zstd": Backlog(400_000, 1024, "zstd"),
    "100b-lz4": Backlog(2_500_000, 100, "lz4"),
}


class Run:
    def __init__(self, bed: Testbed, link: Link, mirror_maker: Copier, results: Results) -> None:
        self.bed, self.link, self.mirror_maker, self.results = bed, link, mirror_maker, results
        self.copiers = (link, mirror_maker)
        self.filled: set[Topic] = set()

    def scaled(self, full: int) -> int:
        return math.ceil(full * self.bed.options.size)

    def backlog(self, name: str, partitions: int = PARTITIONS) -> tuple[Topic, Backlog]:
        """Writes it to the source on first use."""
        topic = Topic(f"{name}-{partitions}", partitions)
        backlog = BACKLOGS[name]._replace(records=self.scaled(BACKLOGS[name].records))
        if topic not in self.filled:
            self.bed.create(topic)
            self.bed.run("fill", self.bed.source, topic, *backlog)
            self.filled.add(topic)
        return topic, backlog

    def settle(self) -> None:
        os.sync()
        if self.bed.options.fill_cache:
            machine.fill_cache(self.bed.options.dir)

    def record(self, scenario: str, copier: Copier, values: dict[str, float], number: int = 0) -> None:
        for measurement, value in values.items():
            log(f"{scenario}, {copier.name}, {measurement}: {value:.4g}")
            self.results.add((scenario, measurement), copier.name, number, value)


def cpu(run: Run) -> None:
    for name in BACKLOGS:
        # Warms up the JIT compiler for this record size and codec.
        backlog_cost(run, run.mirror_maker, name)
        for number in range(run.bed.options.rounds):
            for copier in run.copiers:
                run.settle()
                run.record(f"backlog-{name}", copier, backlog_cost(run, copier, name), number)


def backlog_cost(run: Run, copier: Copier, name: str) -> dict[str, float]:
    bed, (topic, backlog) = run.bed, run.backlog(name)
    # A link copies before its command returns, so it pays for its start. MirrorMaker's start is left out.
    brokers = bed.destination.cpu_seconds()
    with copier.copying(Job(bed.near, topic, backlog.codec)) as copy:
        if copier is run.mirror_maker:
            bed.wait_for(bed.destination, copy, 1)
        own = copier.cpu_seconds()
        bed.wait_for(bed.destination, copy, backlog.records)
        brokers, own = bed.destination.cpu_seconds() - brokers, copier.cpu_seconds() - own
    gigabytes = backlog.records * backlog.record_bytes / 1e9
    return {"CPU, s/GB": (brokers + own) / gigabytes, "of that in the brokers": brokers / gigabytes}


def lag(run: Run) -> None:
    bed, rate = run.bed, STEADY_RECORDS_PER_SECOND
    for number, copier in enumerate(run.copiers):
        topic = Topic(f"steady-{number}", PARTITIONS)
        bed.create(topic)
        run.settle()
        with copier.copying(Job(bed.near, topic, "none")) as copy:
            bed.wait_for(bed.destination, copy, 0)
            load = (1024, "none", rate, servers(bed.destination), copy.name)
            # The warm-up.
            bed.run("lag", bed.source, topic, run.scaled(6 * rate), *load)
            records, before = run.scaled(12 * rate), bed.destination.cpu_seconds() + copier.cpu_seconds()
            lags = bed.run("lag", bed.source, topic, records, *load)
            cost = (bed.destination.cpu_seconds() + copier.cpu_seconds() - before) / (records * 1024 / 1e9)
            run.record("steady", copier, {"CPU, s/GB": cost, **{f"lag {name}, ms": it for name, it in lags.items()}})


def distance(run: Run) -> None:
    bed, (topic, backlog) = run.bed, run.backlog("1k", DISTANT_PARTITIONS)
    log(f"the round trip takes {network.round_trip_ms():.1f} ms")
    # MirrorMaker gets as many connections as the link has from all brokers.
    job = Job(bed.far, topic, backlog.codec, connections=4, tasks=4 * bed.options.nodes)

    def measure(scenario: str, copier: Copier, job: Job) -> None:
        run.settle()
        with copier.copying(job) as copy:
            first, start = bed.wait_for(bed.destination, copy, 1), time.monotonic()
            records = bed.wait_for(bed.destination, copy, backlog.records, DISTANT_SECONDS_MAX) - first
            run.record(scenario, copier, {"MB/s": records * backlog.record_bytes / 1e6 / (time.monotonic() - start)})

    for copier in run.copiers:
        measure("80ms", copier, job)
    measure("80ms-16-connections", run.link, job._replace(connections=16))
    bed.restart_source("socket.send.buffer.bytes=-1")
    bed.wait_for(bed.source, topic, backlog.records)
    for copier in run.copiers:
        measure("80ms-autotuned-send-buffer", copier, job)


def promotion(run: Run) -> None:
    bed, topic = run.bed, Topic("promoted", run.scaled(1000))
    records = 10 * topic.partitions
    bed.create(topic)
    bed.run("fill", bed.source, topic, records, 100, "none")
    for group in range(3):
        bed.run("commit", bed.source, topic, f"group-{group}")
    run.link.create(Job(bed.near, topic, "none"))
    bed.wait_for(bed.destination, topic, records)
    start = time.monotonic()
    run.link.run("promote", topic.name)
    promoted = time.monotonic() - start
    bed.run("fill", bed.destination, topic, topic.partitions, 100, "none")
    times = {"command, s": promoted, "until every partition is written, s": time.monotonic() - start}
    run.record(f"promote-{topic.partitions}p", run.link, times)


SCENARIOS: dict[str, Callable[[Run], None]] = {"cpu": cpu, "lag": lag, "distance": distance, "promotion": promotion}
