"""Decides which system runs which scenarios, how often, and on which cluster."""

from collections.abc import Iterator
from typing import NamedTuple

from harness.options import Options
from harness.systems import BASELINE, Floor, Kafka, System
from harness.trial import Group


class Step(NamedTuple):
    scenario: str
    round: int


class Rounds(NamedTuple):
    # Also those of the floor.
    vltava: int
    kafka: int = 0
    baseline: int = 0


# What `--only page` measures.
PAGE = {
    "fleet-busy": Rounds(3, baseline=3),
    "fleet-light-tls": Rounds(3, kafka=3, baseline=1),
    "fleet-busy-tls": Rounds(3, baseline=3),
    "fleet-busy-sessionless": Rounds(3, baseline=3),
    "fleet-steady": Rounds(1),
    "produce-1k-idem": Rounds(3, kafka=3),
    "small-requests": Rounds(3, kafka=3, baseline=3),
    "rf3-produce-1k": Rounds(3, kafka=3, baseline=3),
    "rf3-failover": Rounds(3, kafka=3),
    "e2e-1k-healing": Rounds(2),
    "idle-50000p": Rounds(1),
    "share-64": Rounds(1, kafka=1),
    "clients-100b": Rounds(1),
    "clients-100b-zstd": Rounds(1),
    "clients-1k": Rounds(1),
    "clients-lz4": Rounds(1),
    "clients-avro": Rounds(1),
    "clients-process": Rounds(1),
    "clients-exactly-once": Rounds(1),
}
# Three JVMs on one core cannot sustain these rates.
NOT_ON_KAFKA = {"fleet-busy", "fleet-busy-tls", "fleet-busy-sessionless", "fleet-steady"}
# A round of these leaves nothing behind that makes the next one more expensive, so Kafka starts and warms up only once.
REPEATABLE = {"fleet-light", "fleet-light-tls", "produce-1k-idem", "small-requests", "rf3-produce-1k", "rf3-failover"}


def trials(group: Group, systems: list[System], options: Options) -> Iterator[tuple[System, list[Step]]]:
    """Each item gets a fresh cluster. The order of the systems alternates from round to round."""
    for number in range(options.rounds):
        for system in systems[:: -1 if number % 2 else 1]:
            steps = [Step(name, at) for name in group.scenarios for at in range(rounds(group, name, system, options))]
            if isinstance(system, Kafka) and {step.scenario for step in steps} <= REPEATABLE:
                steps = steps if number == 0 else []
            else:
                steps = [step for step in steps if step.round == number]
            if steps:
                yield system, steps


def rounds(group: Group, scenario: str, system: System, options: Options) -> int:
    limits = Rounds(options.rounds, options.rounds, options.rounds)
    if "page" in options.only:
        limits = PAGE.get(scenario, limits)
    if isinstance(system, Floor):
        limit = limits.vltava if group.has_floor else 0
    elif isinstance(system, Kafka):
        limit = 0 if scenario in NOT_ON_KAFKA or group.name in ("clients", "binary") else limits.kafka
    elif system.name == BASELINE:
        limit = 0 if group.name == "clients" else limits.baseline
    else:
        limit = limits.vltava
    return min(limit, 1 if group.name == "binary" else options.rounds)
