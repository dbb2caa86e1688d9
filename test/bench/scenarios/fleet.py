"""Three replicas, 200 producers with small batches, 300 partitions and three consumer groups."""

import os
import time
from collections.abc import Callable
from functools import partial

from harness import BenchError, counters, fleet, log, machine
from harness.load import Result
from harness.results import SUSTAINED
from harness.systems import Floor, Kafka
from harness.trial import Group, Trial
from scenarios import throughput

# Produce requests per second, of 5.5 records on average.
WARM_UP_RATE, KAFKA_WARM_UP_RATE = 3000, 100
KAFKA_WARM_CPU_SHARE = 0.6
# A system is saturated if it needs more of its cores than this, or if its queues grow.
CPU_SHARE_MAX = 0.9
P99_MS_MAX = 1000
# Each replica rolls about four segments in `fleet-steady`, and deletes three.
CHURN = ("segment.ms=60000", "segment.jitter.ms=30000", "retention.ms=10000", "file.delete.delay.ms=5000")
SETTINGS = {"group.initial.rebalance.delay.ms": 0}


def warm_up(trial: Trial, sessions: bool = True) -> None:
    coordinate = not isinstance(trial.system, Floor)
    running = fleet.running(trial.options.fleet, trial.cluster.client_properties, coordinate, sessions)
    trial.fleet = trial.services.enter_context(running)
    if isinstance(trial.system, Kafka):
        warm_up_kafka(trial)
    else:
        # Reaches nearly all 3,000 pairs of a producer and a partition.
        trial.fleet.phase(WARM_UP_RATE, trial.seconds(3))


def warm_up_kafka(trial: Trial) -> None:
    """Three JVMs on one core need minutes to compile their paths."""
    deadline = time.monotonic() + 6 * trial.warm_up_seconds
    while time.monotonic() < deadline:
        # Short phases, each of which waits for its backlog, so that a cold JVM is not flooded.
        trial.fleet.phase(KAFKA_WARM_UP_RATE, 1)
    # The compiler threads work off their queues only when the load leaves them CPU time.
    for number in range(10 if trial.warm_up_seconds else 0):
        result = trial.run(partial(trial.fleet.phase, trial.options.light_rate, trial.warm_up_seconds))
        share = result["cpu"] / result["seconds"]
        log(f"Kafka uses {share:.0%} of a core")
        if number >= 3 and share < KAFKA_WARM_CPU_SHARE:
            return


def measure(trial: Trial, rate: int, seconds: float) -> None:
    def counted_phase() -> Result:
        before = counters.wake_ups(trial.cluster)
        result = trial.fleet.phase(rate, trial.seconds(seconds))
        after = counters.wake_ups(trial.cluster)
        return {**result, "wake_ups": sum(count - before.get(thread, 0) for thread, count in after.items())}

    # Otherwise the fetches that time out during the sync in `measure` would be counted.
    os.sync()
    before = counters.fetches(trial.system, trial.cluster)
    result = trial.measure(counted_phase)
    after = counters.fetches(trial.system, trial.cluster)
    records, cores = result["records"], result["cpu"] / result["seconds"]
    trial.record(SUSTAINED, cores < CPU_SHARE_MAX * len(trial.options.broker_core) and result["p99"] < P99_MS_MAX)
    trial.record("offered requests/s", rate)
    trial.record("CPU per record, µs", result["cpu"] / records * 1e6)
    trial.record("CPU, % of a core", cores * 100)
    trial.record("p50, ms", result["p50"])
    trial.record("p99, ms", result["p99"])
    trial.record("p99.9, ms", result["p99.9"])
    trial.record("p99 to ack, ms", result["ack_p99"])
    trial.record("RSS, MiB", trial.cluster.memory_mib())
    trial.record("wake-ups per record", result["wake_ups"] / records)
    trial.record("consumer fetches per record", result["consumer_fetches"] / records)
    if before is not None and after is not None:
        trial.record("follower fetches per record", (after - before - result["consumer_fetches"]) / records)
    if trial.round == 0:
        count_system_calls(trial, rate)


def count_system_calls(trial: Trial, rate: int) -> None:
    if perf := counters.start_counting_system_calls(trial.cluster):
        with perf:
            # One commit interval of the groups.
            records = trial.fleet.phase(rate, trial.seconds(5))["records"]
            if calls := counters.system_calls(perf):
                trial.record("system calls per record", calls / records)


def fill_and_warm_up(trial: Trial) -> None:
    """The brokers write as much as the machine has memory, so that every later write has to evict one of their pages."""
    if not isinstance(trial.system, Floor):
        records = trial.count(int(machine.memory_mib("meminfo", "MemAvailable")) * 1024 // trial.group.nodes)
        while records > 0:
            records -= int(trial.run(throughput.bulk(trial.topic(16), 60, records))["records"])
        # The generator does not follow leader changes, so a broker that the flood got demoted must return first.
        os.sync()
        time.sleep(trial.seconds(25))
    warm_up(trial)


def steady(trial: Trial) -> None:
    """Three minutes through segment rolls, retention and checkpoints. The floor has none of them."""
    if not isinstance(trial.system, Floor):
        trial.cli("config", "alter", "--topic", "fleet", *CHURN)
    measure(trial, trial.options.busy_rate, seconds=180)
    if trial.options.size >= 1 and machine.files(trial.cluster.directory, f"fleet-*/{0:020}.log"):
        raise BenchError("retention did not delete every first segment")


def group(suffix: str) -> Group:
    # The durations are multiples of the groups' commit interval, so that each sample has the same share of commits.
    scenarios: dict[str, Callable[[Trial], None]] = {
        f"fleet-light{suffix}": lambda trial: measure(trial, trial.options.light_rate, seconds=10),
        f"fleet-busy{suffix}": lambda trial: measure(trial, trial.options.busy_rate, seconds=5),
    }
    return Group(f"fleet{suffix}", scenarios, warm_up, nodes=3, settings=SETTINGS, tls=bool(suffix), has_floor=True)


GROUPS = [
    group(""),
    group("-tls"),
    Group(
        "sessionless",
        {"fleet-busy-sessionless": lambda trial: measure(trial, trial.options.busy_rate, seconds=5)},
        partial(warm_up, sessions=False),
        nodes=3,
        settings=SETTINGS,
        has_floor=True,
    ),
    Group(
        "steady",
        {"fleet-steady": steady},
        fill_and_warm_up,
        nodes=3,
        settings={**SETTINGS, "log.retention.check.interval.ms": 10_000},
        has_floor=True,
    ),
]
