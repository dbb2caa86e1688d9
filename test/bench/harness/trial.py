"""The interface that scenarios use. A trial is one group on a fresh cluster of one system."""

import math
import os
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from dataclasses import dataclass, field

from harness import BenchError, bucket, machine, output_of
from harness.bucket import Bucket
from harness.cluster import Cluster
from harness.fleet import Fleet
from harness.load import Client, Load, Result, Topic
from harness.options import Options
from harness.results import Results
from harness.systems import Kafka, System, Vltava


@dataclass(frozen=True)
class Group:
    """Scenarios that run in order on one cluster."""

    name: str
    scenarios: Mapping[str, Callable[[Trial], None]]
    warm_up: Callable[[Trial], None] | None = None
    nodes: int = 1
    settings: Mapping[str, object] = field(default_factory=dict)
    tls: bool = False
    started: bool = True
    # Adds a second log directory under `--slow-dir`.
    has_slow_disk: bool = False
    # Gives the brokers a bucket on MinIO.
    has_bucket: bool = False
    # Also runs on the floor.
    has_floor: bool = False
    # Assigns the nodes to this many racks in turn.
    racks: int = 0


class Trial:
    cluster: Cluster
    bucket: Bucket
    fleet: Fleet
    # Closed before the cluster.
    services: ExitStack

    def __init__(self, options: Options, system: System, group: Group, results: Results, number: int) -> None:
        self.options, self.system, self.group, self.results, self.round = options, system, group, results, number
        self.scenario = ""
        # Native code has no JIT compiler to wait for.
        self.warm_up_seconds = options.warm_up if isinstance(system, Kafka) else min(1, options.warm_up)
        self.topics: set[Topic] = set()
        # The record counts of topics that were filled for consumers.
        self.filled: dict[Topic, int] = {}

    @contextmanager
    def running(self) -> Iterator[Trial]:
        with closing(Cluster(self.options)) as self.cluster, ExitStack() as self.services:
            settings = dict(self.group.settings)
            if self.group.has_bucket:
                if not isinstance(self.system, Vltava):
                    raise BenchError("this group runs only on Vltava")
                self.bucket = self.services.enter_context(bucket.running(self.cluster.directory, self.options.port))
                settings |= self.bucket.settings()
            if self.group.has_slow_disk:
                self.cluster.add_slow_disk()
            self.cluster.configure(self.system, self.group.nodes, settings, self.group.tls, self.group.racks)
            if self.group.started:
                self.cluster.start()
                self.cluster.wait_until_listening()
            if self.group.warm_up:
                self.group.warm_up(self)
            yield self

    def count(self, full: int) -> int:
        """Scales an amount by `--size`."""
        return math.ceil(full * self.options.size)

    def seconds(self, full: float) -> float:
        """Scales a duration by `--size`."""
        return max(0.5, full * self.options.size)

    def topic(self, partitions: int, prefix: str = "bench") -> Topic:
        """Returns a topic with a replica on every node, creating it on first use."""
        topic = Topic(f"{prefix}-{partitions}", partitions)
        if topic not in self.topics:
            self.run(Load("create", topic, replicas=self.group.nodes))
            self.topics.add(topic)
        return topic

    def delete(self, topic: Topic) -> None:
        self.run(Load("delete", topic))
        self.topics.remove(topic)

    def cli(self, *arguments: object) -> str:
        """Runs a `vltava` command against the cluster."""
        servers = self.cluster.client_properties["bootstrap.servers"]
        return output_of(self.options.broker, *map(str, arguments), "--bootstrap", str(servers))

    def start(self, load: Load) -> AbstractContextManager[Client]:
        return load.start(self.options.load, self.cluster.client_properties)

    def run(self, work: Load | Callable[[], Result]) -> Result:
        """Adds the brokers' CPU seconds to the result, as "cpu"."""
        before = self.cluster.cpu_seconds()
        if isinstance(work, Load):
            with self.start(work) as client:
                result = client.result()
        else:
            result = work()
        return {**result, "cpu": self.cluster.cpu_seconds() - before}

    def measure(self, work: Load | Callable[[], Result], writes_in_bulk: bool = False) -> Result:
        """Like `run`, but finishes earlier writeback first and reports interference from other processes."""
        os.sync()
        # Filling disturbs the latency of the following seconds, and only bulk writes need it.
        if self.options.fill_cache and writes_in_bulk:
            machine.fill_cache(self.options.dir)
        self.cluster.reset_peak_memory()
        start, before = time.monotonic(), machine.cpu_seconds_of_others()
        result = self.run(work)
        others = machine.cpu_seconds_of_others() - before - result["cpu"] - result.get("running_client_cpu", 0)
        self.results.add_noise(self.scenario, self.system.name, others / (time.monotonic() - start))
        return result

    def warm_up(self, work: Load | Callable[[], Result], unit: str) -> None:
        """Repeats `work` until the CPU time per unit stops falling, for one to two times `warm_up_seconds`.

        Without the minimum, noise would end it early and a half-compiled JVM would be measured.
        """
        start, best, flat_rounds = time.monotonic(), math.inf, 0
        while time.monotonic() - start < self.warm_up_seconds * (1 if flat_rounds >= 2 else 2):
            result = self.run(work)
            cost = result["cpu"] / result[unit]
            flat_rounds = flat_rounds + 1 if cost > 0.9 * best else 0
            best = min(best, cost)

    def record(self, measurement: str, value: float) -> None:
        self.results.add((self.scenario, measurement), self.system.name, self.round, value)

    def record_idle_cpu(self) -> None:
        time.sleep(self.seconds(2))
        before, seconds = self.cluster.cpu_seconds(), self.seconds(4)
        time.sleep(seconds)
        self.record("idle CPU, % of a core", (self.cluster.cpu_seconds() - before) / seconds * 100)
