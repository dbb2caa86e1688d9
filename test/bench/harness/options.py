"""The command line."""

import argparse
import math
import os
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path

from harness import ROOT

RESULTS = ROOT / "docs/benchmarks.json"


class Options(argparse.Namespace):
    broker: str
    baseline: str | None
    kafka: str | None
    zookeeper: str | None
    only: Sequence[str]
    skip: Sequence[str]
    list: bool
    rounds: int
    size: float
    warm_up: float
    light_rate: int
    busy_rate: int
    fill_cache: bool
    broker_core: set[int]
    client_core: set[int]
    dir: Path
    slow_dir: Path | None
    keep: bool
    port: int
    load: str
    fleet: str
    clients: str
    franz: str
    json: Path | None
    save: Path | None
    build: str | None


def parse(arguments: list[str]) -> Options:
    parser = argparse.ArgumentParser(
        prog="cargo xtask bench",
        description="Measures Vltava, alone or against Apache Kafka or another build. See test/bench/README.md.",
        epilog="`cargo xtask bench generate` writes the saved results into the documentation.",
    )
    add = parser.add_argument_group("systems").add_argument
    add("--broker", type=executable, metavar="BIN", help="the Vltava binary (default: build the release profile)")
    add("--baseline", type=executable, metavar="BIN", help="also measure this Vltava binary")
    add("--kafka", nargs="?", const="", metavar="JARS", help="also measure Kafka (default: from Maven Central)")
    add("--zookeeper", metavar="HOST:PORT", help="compare metadata in this ZooKeeper with the built-in quorum")
    add = parser.add_argument_group("scenarios").add_argument
    add("--only", type=names, default=[], metavar="NAMES", help="comma-separated scenarios, groups, sets or globs")
    add("--skip", type=names, default=[], metavar="NAMES", help="scenarios to leave out, in the same form")
    add("--list", action="store_true", help="list the scenarios, groups and sets")
    add("--rounds", type=int, default=3, metavar="N", help="samples of each measurement, at most (default: 3)")
    add("--size", type=float, default=1.0, metavar="FACTOR", help="scales data volumes and durations (default: 1)")
    add(
        "--warm-up",
        type=float,
        metavar="SECONDS",
        default=12,
        help="Kafka's minimum warm-up; others need at most 1 (default: 12)",
    )
    add("--light-rate", type=int, default=20, metavar="N", help="requests/s of fleet-light (default: 20)")
    add("--busy-rate", type=int, default=1500, metavar="N", help="requests/s of fleet-busy (default: 1500)")
    add = parser.add_argument_group("results").add_argument
    add(
        "--save", type=Path, nargs="?", const=RESULTS, metavar="FILE", help="update these results (default: the page's)"
    )
    add("--build", metavar="NAME", help="the broker's build in the saved results (default: the checkout's commit)")
    add("--json", type=Path, metavar="FILE", help="also write every sample to this file")
    add = parser.add_argument_group("machine").add_argument
    add("--fill-cache", action="store_true", help="fill free memory with page cache before bulk writes; use on a VM")
    add("--broker-core", type=cores, default="0", metavar="N,..", help="the brokers' cores, -1 for any (default: 0)")
    add("--client-core", type=cores, default="1", metavar="N,..", help="the clients' cores, -1 for any (default: 1)")
    add("--dir", "--folder", type=Path, default=tempfile.gettempdir(), help="where to put data (default: TMPDIR)")
    add("--slow-dir", type=Path, metavar="DIR", help="a directory on a slower disk, for the group slow-disk")
    add("--keep", action="store_true", help="keep the brokers' data and logs")
    add("--port", type=int, default=19000, metavar="N", help="the first of 100 loopback ports (default: 19000)")
    add("--load", type=executable, metavar="BIN", help="the load generator (default: build it)")
    add("--fleet", type=executable, metavar="BIN", help="the fleet's load generator and floor (default: build it)")
    add("--clients", type=executable, metavar="BIN", help="the Rust clients of the comparison (default: build it)")
    add("--franz", type=executable, metavar="BIN", help="its franz-go client (default: build it)")
    options = parser.parse_args(arguments, Options())
    if min(options.rounds, options.light_rate, options.busy_rate) < 1 or not 0 < options.size < math.inf:
        parser.error("--rounds, --size and the rates must be positive")
    if not 0 < options.port <= 65436:
        parser.error("--port must be between 1 and 65436")
    if options.zookeeper and (options.baseline or options.kafka is not None or options.save):
        parser.error("--zookeeper cannot be combined with --baseline, --kafka or --save")
    return options


def names(text: str) -> list[str]:
    return [name for name in text.split(",") if name]


def cores(text: str) -> set[int]:
    """Falls back to all available cores if none of the given ones exists."""
    available = os.sched_getaffinity(0)
    return {int(core) for core in names(text)} & available or available


def executable(text: str) -> str:
    path = shutil.which(text)
    if not path:
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return os.path.abspath(path)
