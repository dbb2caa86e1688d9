"""Measures a mirror link beside MirrorMaker 2, from one Kafka broker into one Vltava cluster."""

import argparse
import math
import os
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from harness import BENCH, build, log, machine
from harness.options import Options, executable, names
from harness.results import Results
from mirroring import copiers, network
from mirroring.measurements import SCENARIOS, Run
from mirroring.testbed import Testbed


def main(arguments: list[str]) -> int:
    options = parse(arguments)
    options.broker = options.broker or build.broker()
    # Install the jars while there is a network.
    classpath = copiers.classpath()
    if not options.is_isolated:
        again = [sys.executable, str(BENCH / "main.py"), "mirror", *arguments, "--broker", options.broker, "--isolated"]
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", *again])
    machine.prepare(options)
    results = Results([copiers.Link.name, copiers.MirrorMaker.name])
    try:
        with ExitStack() as stack:
            stack.enter_context(network.running())
            bed = Testbed(options, stack)
            run = Run(bed, copiers.Link(bed), copiers.MirrorMaker(bed, classpath), results)
            for name in filter(options.only.__contains__, SCENARIOS):
                start = time.monotonic()
                with results.catching(name):
                    SCENARIOS[name](run)
                log(f"{name} took {time.monotonic() - start:.0f} s")
            if results.failures:
                bed.destination.log_warnings()
    finally:
        print(f"{machine.description()}; rounds: {options.rounds}, size: {options.size:g}\n\n{results.markdown()}")
    return 1 if results.failures else 0


def parse(arguments: list[str]) -> Options:
    parser = argparse.ArgumentParser(prog="cargo xtask bench mirror", description=__doc__)
    add = parser.add_argument
    add("--broker", type=executable, metavar="BIN", help="the Vltava binary (default: build the release profile)")
    add("--only", type=names, default=list(SCENARIOS), metavar="NAMES", help=f"some of {','.join(SCENARIOS)}")
    add("--nodes", type=int, choices=(1, 3), default=3, help="the destination's nodes and replicas (default: 3)")
    add("--rounds", type=int, default=2, metavar="N", help="samples of the CPU cost (default: 2)")
    add("--size", type=float, default=1.0, metavar="FACTOR", help="scales data volumes and durations (default: 1)")
    add("--fill-cache", action="store_true", help="fill free memory with page cache before bulk writes; use on a VM")
    add("--dir", type=Path, default=tempfile.gettempdir(), help="where to put data (default: TMPDIR)")
    add("--keep", action="store_true", help="keep the brokers' data and logs")
    add("--isolated", dest="is_isolated", action="store_true", help=argparse.SUPPRESS)
    cores = os.sched_getaffinity(0)
    options = parser.parse_args(arguments, Options(port=19000, broker_core=cores, client_core=cores))
    if options.rounds < 1 or not 0 < options.size < math.inf:
        parser.error("--rounds and --size must be positive")
    if not options.only or set(options.only) - set(SCENARIOS):
        parser.error(f"--only takes some of {','.join(SCENARIOS)}")
    return options
