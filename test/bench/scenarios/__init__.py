"""The catalogue of scenarios, and their selection by name."""

from collections.abc import Iterable
from dataclasses import replace
from fnmatch import fnmatchcase

from harness import BenchError
from harness.options import Options
from harness.trial import Group
from scenarios import (
    binary,
    clients,
    coordinators,
    fleet,
    java,
    latency,
    lifecycle,
    plan,
    queues,
    replication,
    restore,
    scale,
    schemas,
    security,
    throughput,
    tiered,
)

MODULES = (
    fleet,
    throughput,
    latency,
    coordinators,
    lifecycle,
    binary,
    security,
    replication,
    scale,
    java,
    queues,
    tiered,
    restore,
    schemas,
    clients,
)
GROUPS: list[Group] = [group for module in MODULES for group in module.GROUPS]
SETS = {
    "page": " ".join(plan.PAGE),
    "hot-path": "produce-1k-idem produce-100b-idem consume-1k-hot small-requests",
}
ALIASES = {
    "produce-1k": "produce-1k-acks1",
    "produce-1k-idempotent": "produce-1k-idem",
    "produce-100b": "produce-100b-idem",
    "produce-1k-lz4": "produce-1k-idem-lz4",
    "produce-1k-zstd": "produce-1k-idem-zstd",
    "produce-1000-partitions": "produce-1000p",
    "consume-1k": "consume-1k-hot",
    "one-record-a-request": "small-requests",
    "latency-1000-a-second": "e2e-1k-1000rps",
    "idle-connections": "idle-2000",
    "start-and-stop": "start",
    "thousand-partitions-and-kill": "topics-1000 restart-5g-1000p",
}
# Not run by default, because they need a JVM or take minutes.
OPTIONAL = [
    "fleet",
    "fleet-tls",
    "sessionless",
    "steady",
    "java",
    "share",
    "idle-partitions",
    "churn",
    "overload",
    "million",
    "slow-disk",
    "light-load",
    "scrub",
    "healing",
    "tiered",
    "restore",
    "schemas",
    "clients",
]
WITH_ZOOKEEPER = {"rf3-produce-1k", "rf3-e2e-1k-1000rps"}


def select(options: Options) -> list[Group]:
    names = expand(options.only) if options.only else expand(["*"]) - expand(OPTIONAL)
    names -= expand(options.skip)
    if options.zookeeper:
        names &= WITH_ZOOKEEPER
    if not names:
        raise BenchError("no scenario is left to run; check --only, --skip and --zookeeper")
    return [
        replace(group, scenarios=selected)
        for group in GROUPS
        if (selected := {name: run for name, run in group.scenarios.items() if name in names})
    ]


def expand(patterns: Iterable[str]) -> set[str]:
    names: set[str] = set()
    for given in patterns:
        for pattern in (SETS | ALIASES).get(given, given).split():
            found = {
                name
                for group in GROUPS
                for name in group.scenarios
                if pattern == group.name or fnmatchcase(name, pattern)
            }
            if not found:
                raise BenchError(f"no scenario matches {pattern!r}; --list shows the names")
            names |= found
    return names


def listing() -> str:
    lines = [f"{group.name:14}{name}" for group in GROUPS for name in group.scenarios]
    sets = [f"{name:14}{members}" for name, members in SETS.items()]
    return "\n".join([f"{'GROUP':14}SCENARIO", *lines, "", f"{'SET':14}MEMBERS", *sets])
