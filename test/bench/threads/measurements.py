"""What is measured, each time on a new cluster."""

import re
import time
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from statistics import mean
from typing import NamedTuple

from harness import BenchError, counters
from harness.cluster import TIMEOUT_SECONDS, Cluster
from harness.counters import Thread
from harness.load import Result
from harness.results import SUSTAINED
from harness.systems import Kafka
from harness.trial import Trial
from threads import wire
from threads.producers import BUSY_BATCH_RECORDS, BUSY_BYTES_MAX, VALUE_BYTES, Busy, Wide

REPLICAS = 3
SUSTAINED_RATE_SHARE_MIN = 0.95
POLL_SECONDS = 0.2
# The kernel truncates a thread's name to 15 bytes.
JIT_THREADS = ("C1 Compiler", "C2 Compiler")


class Shape(NamedTuple):
    brokers: int
    shards: int

    def __str__(self) -> str:
        return f"{self.brokers}x{self.shards}"


@dataclass(frozen=True)
class Measurement:
    name: str
    run: Callable[[Trial], Result]
    shapes: list[Shape]
    racks: int = 0
    vltava_settings: Mapping[str, object] = field(default_factory=dict)


def wide(trial: Trial) -> Result:
    load = Wide(trial, create_topic(trial, partitions_per_broker=128))
    trial.warm_up(lambda: load.run(trial.seconds(3)), "requests")
    result, threads = measure(trial, lambda: load.run(trial.seconds(10)))
    rate = result["requests"] / result["seconds"]
    return {
        SUSTAINED: rate >= SUSTAINED_RATE_SHARE_MIN * trial.options.rate,
        "requests/s": rate,
        "CPU per request, ms": result["cpu"] / result["requests"] * 1e3,
        "wake-ups per request": sum(thread.wake_ups for thread in threads) / result["requests"],
        "p50, ms": result["p50"],
        "p99, ms": result["p99"],
    }


def idle(trial: Trial) -> Result:
    def wait() -> Result:
        time.sleep(trial.seconds(10))
        return {}

    create_topic(trial, partitions_per_broker=128)
    time.sleep(trial.warm_up_seconds)
    result, threads = measure(trial, wait)
    brokers = trial.group.nodes
    return {
        "CPU per broker, % of a core": result["cpu"] / result["seconds"] / brokers * 100,
        "wake-ups/s per broker": sum(thread.wake_ups for thread in threads) / result["seconds"] / brokers,
        "threads per broker": len(threads) / brokers,
        "RSS per broker, MiB": trial.cluster.memory_mib() / brokers,
    }


def busy(trial: Trial) -> Result:
    load = Busy(trial, create_topic(trial, partitions_per_broker=32))
    # One run, because `Trial.warm_up` would repeat it without a limit on the bytes.
    load.run(trial.warm_up_seconds, BUSY_BYTES_MAX)
    result, threads = measure(trial, lambda: load.run(trial.seconds(10), trial.count(BUSY_BYTES_MAX)))
    values = {
        "uncompressed MB/s": result["requests"] * BUSY_BATCH_RECORDS * VALUE_BYTES / result["seconds"] / 1e6,
        "CPU per request, ms": result["cpu"] / result["requests"] * 1e3,
        "CPU of all brokers, % of a core": result["cpu"] / result["seconds"] * 100,
        "CPU of the client, % of a core": result["client_cpu"] / result["seconds"] * 100,
    }
    if isinstance(trial.system, Kafka):
        return values
    shards = [thread for thread in threads if re.fullmatch(r"shard-\d+", thread.name)]
    by_broker = [[shard.cpu_seconds for shard in shards if shard.node == node] for node in trial.cluster.nodes]
    # A missing thread would raise the mean, and so hide an imbalance.
    if any(len(seconds) != trial.group.settings["vltava.shards"] for seconds in by_broker):
        raise BenchError(f"expected a shard-N thread per shard, but the brokers have {list(map(len, by_broker))}")
    return {
        "busiest shard thread over the mean": max(max(seconds) / mean(seconds) for seconds in by_broker),
        "shard threads' share of CPU, %": sum(map(sum, by_broker)) / result["cpu"] * 100,
        **values,
    }


def failure(trial: Trial) -> Result:
    partitions = create_topic(trial, partitions_per_broker=30)
    trial.cluster.kill(trial.cluster.nodes[-1])
    survivors = {node.id for node in trial.cluster.processes}
    elected = wait_for(trial.cluster, "new leaders", lambda seen: leaderships(seen.partitions).keys() == survivors)
    before, after = leaderships(partitions), leaderships(elected.partitions)
    return {
        "largest rise of leaderships, %": max(after[node] / before[node] - 1 for node in survivors) * 100,
        "survivors that gain leaderships": len(after - before),
        "distinct replica sets": len({frozenset(partition.replicas) for partition in partitions}),
    }


def leaderships(partitions: list[wire.Partition]) -> Counter[int]:
    return Counter(partition.leader for partition in partitions)


def create_topic(trial: Trial, partitions_per_broker: int) -> list[wire.Partition]:
    count = partitions_per_broker * trial.group.nodes

    def is_ready(seen: wire.Metadata) -> bool:
        return sum(each.leader == each.replicas[0] and len(each.isr) == REPLICAS for each in seen.partitions) == count

    wait_for(trial.cluster, "all brokers", lambda seen: len(seen.brokers) == trial.group.nodes)
    trial.cli("topic", "create", wire.TOPIC, "--partitions", count, "--replication-factor", REPLICAS)
    # Metadata names a leader before it has opened its log, and the producers do not retry.
    time.sleep(15 if isinstance(trial.system, Kafka) else 3)
    return wait_for(trial.cluster, "preferred leaders and full ISRs", is_ready).partitions


def wait_for(cluster: Cluster, subject: str, condition: Callable[[wire.Metadata], bool]) -> wire.Metadata:
    """Polls each running broker until its metadata meets the condition."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    for node in cluster.processes:
        with cluster.connect(cluster.nodes.index(node)) as connection:
            while not condition(seen := wire.metadata(connection)):
                cluster.check_running()
                if time.monotonic() > deadline:
                    raise BenchError(f"node {node.id} did not report {subject} within {TIMEOUT_SECONDS} s")
                time.sleep(POLL_SECONDS)
    return seen


def measure(trial: Trial, work: Callable[[], Result]) -> tuple[Result, list[Thread]]:
    """Adds "seconds" and "cpu" to the result. Neither it nor the threads include the JIT compiler."""
    threads: list[Thread] = []

    def counted() -> Result:
        before, start = counters.threads(trial.cluster), time.monotonic()
        result = {**work(), "seconds": time.monotonic() - start}
        used = counters.threads_since(before, trial.cluster)
        threads.extend(thread for thread in used if not thread.name.startswith(JIT_THREADS))
        return result

    result = trial.measure(counted)
    if isinstance(trial.system, Kafka):
        result["cpu"] = sum(thread.cpu_seconds for thread in threads)
    return result, threads


MEASUREMENTS = {
    measurement.name: measurement
    for measurement in (
        Measurement("wide", wide, [Shape(3, 1), Shape(3, 8), Shape(3, 32)]),
        Measurement("idle", idle, [Shape(5, 1), Shape(5, 32)]),
        # A saturated broker could be demoted, and the producers do not follow leader changes.
        Measurement("busy", busy, [Shape(4, 4)], vltava_settings={"vltava.demotion.enable": "false"}),
        Measurement("failure", failure, [Shape(12, 1)], racks=3),
    )
}
