"""Three replicas, 200 producers with small batches, 300 partitions and three consumer groups."""

from __future__ import annotations

import os
from functools import partial

from harness import counters, fleet
from harness.load import Result
from harness.systems import Floor, Kafka
from harness.trial import Group, Trial

# Produce requests per second, of 5.5 records on average.
LIGHT, BUSY = 50, 3000
KAFKA_WARM_UP_RATE = 300
# A system is saturated if it needs more of its cores than this, or if its queues grow.
CPU_SHARE_MAX = 0.9
P99_MS_MAX = 1000


def warm_up(trial: Trial) -> None:
    coordinate = not isinstance(trial.system, Floor)
    running = fleet.running(trial.options.fleet, trial.cluster.client_properties, coordinate)
    trial.fleet = trial.services.enter_context(running)
    if isinstance(trial.system, Kafka):
        # Short phases, each of which waits for its backlog, so that a cold JVM is not flooded.
        trial.warm_up(partial(trial.fleet.phase, KAFKA_WARM_UP_RATE, 1), "records")
    else:
        # Reaches nearly all 3,000 pairs of a producer and a partition.
        trial.fleet.phase(BUSY, trial.seconds(4))


def measure(trial: Trial, rate: int) -> None:
    def counted_phase() -> Result:
        before = counters.wake_ups(trial.cluster)
        result = trial.fleet.phase(rate, trial.seconds(10))
        after = counters.wake_ups(trial.cluster)
        return {**result, "wake_ups": sum(count - before.get(thread, 0) for thread, count in after.items())}

    # Otherwise the fetches that time out during the sync in `measure` would be counted.
    os.sync()
    before = counters.fetches(trial.system, trial.cluster)
    result = trial.measure(counted_phase)
    after = counters.fetches(trial.system, trial.cluster)
    records, cores = result["records"], result["cpu"] / result["seconds"]
    trial.record("sustained", cores < CPU_SHARE_MAX * len(trial.options.broker_core) and result["p99"] < P99_MS_MAX)
    trial.record("CPU per record, µs", result["cpu"] / records * 1e6)
    trial.record("CPU, % of a core", cores * 100)
    trial.record("p50, ms", result["p50"])
    trial.record("p99, ms", result["p99"])
    trial.record("p99 to ack, ms", result["ack_p99"])
    trial.record("RSS, MiB", trial.cluster.memory_mib())
    trial.record("wake-ups per record", result["wake_ups"] / records)
    trial.record("consumer fetches per record", result["consumer_fetches"] / records)
    if before is not None and after is not None:
        trial.record("follower fetches per record", (after - before - result["consumer_fetches"]) / records)
    if trial.round == trial.options.rounds - 1:
        count_system_calls(trial, rate)


def count_system_calls(trial: Trial, rate: int) -> None:
    if perf := counters.start_counting_system_calls(trial.cluster):
        with perf:
            # One commit interval of the groups.
            records = trial.fleet.phase(rate, trial.seconds(5))["records"]
            if calls := counters.system_calls(perf):
                trial.record("system calls per record", calls / records)


def group(suffix: str) -> Group:
    light, busy = f"fleet-light{suffix}", f"fleet-busy{suffix}"
    return Group(
        f"fleet{suffix}",
        {light: partial(measure, rate=LIGHT), busy: partial(measure, rate=BUSY)},
        warm_up,
        nodes=3,
        settings={"group.initial.rebalance.delay.ms": 0},
        tls=bool(suffix),
        has_floor=True,
        not_on_kafka=[busy],
        reuses_cluster=True,
    )


GROUPS = [group(""), group("-tls")]
