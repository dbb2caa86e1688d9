"""Measures how cost and load spread over brokers and shards, with real processes on all available cores."""

import argparse
import math
import os
import re
import tempfile
from pathlib import Path

from harness import BenchError, build, log, machine
from harness.options import Options, executable, names
from harness.results import Results
from harness.systems import Kafka, System, Vltava
from harness.trial import Group, Trial
from threads.measurements import MEASUREMENTS, REPLICAS, Measurement, Shape

# Each takes three of the harness's 100 ports.
BROKERS_MAX = 33


def main(arguments: list[str]) -> int:
    options = parse(arguments)
    binaries = options.binaries or [build.broker()]
    options.broker = binaries[0]
    builds: list[System] = [Vltava(label, binary) for label, binary in zip(labels(binaries), binaries)]
    kafka: list[System] = [] if options.kafka is None else [Kafka(options.kafka)]
    machine.prepare(options)
    print(f"{machine.description()}; rounds: {options.rounds}, size: {options.size:g}")
    failures = []
    for measurement in (MEASUREMENTS[name] for name in options.only):
        systems = builds + kafka
        results = Results([system.name for system in systems])
        try:
            run_rounds(measurement, systems, options, results)
        finally:
            print(f"\n### {measurement.name}\n\n{results.markdown()}", flush=True)
        failures += results.failures
    return 1 if failures else 0


def labels(binaries: list[str]) -> list[str]:
    files = [Path(binary).name for binary in binaries]
    return [file if files.count(file) == 1 else f"{file} ({number})" for number, file in enumerate(files, 1)]


def run_rounds(measurement: Measurement, systems: list[System], options: Options, results: Results) -> None:
    selected = options.shapes or measurement.shapes
    for number in range(options.rounds):
        for shape in selected:
            for system in systems:
                # Kafka has no shards, so one trial stands for all shapes with as many brokers.
                is_kafka = isinstance(system, Kafka)
                covered = [other for other in selected if other.brokers == shape.brokers] if is_kafka else [shape]
                if shape != covered[0]:
                    continue
                settings = {} if is_kafka else {"vltava.shards": shape.shards, **measurement.vltava_settings}
                group = Group(measurement.name, {}, nodes=shape.brokers, settings=settings, racks=measurement.racks)
                run_trial(Trial(options, system, group, results, number), measurement, covered)


def run_trial(trial: Trial, measurement: Measurement, covered: list[Shape]) -> None:
    trial.scenario = str(covered[0])
    title = f"{measurement.name} {trial.scenario} on {trial.system.name}"
    log(f"{title}, round {trial.round + 1}")
    with trial.results.catching(title), trial.running():
        try:
            values = measurement.run(trial)
        except BenchError, OSError:
            trial.cluster.log_warnings()
            raise
        finally:
            trial.cluster.check_running()
        for shape in covered:
            for name, value in values.items():
                trial.results.add((str(shape), name), trial.system.name, trial.round, value)


def parse(arguments: list[str]) -> Options:
    parser = argparse.ArgumentParser(prog="cargo xtask bench threads", description=__doc__)
    defaults = "; ".join(f"{name} {','.join(map(str, each.shapes))}" for name, each in MEASUREMENTS.items())
    add = parser.add_argument
    add("binaries", type=executable, nargs="*", metavar="BIN", help="Vltava binaries (default: a release build)")
    add("--kafka", nargs="?", const="", metavar="JARS", help="also measure Kafka (default: from Maven Central)")
    add("--only", type=names, default=list(MEASUREMENTS), metavar="NAMES", help=f"some of {','.join(MEASUREMENTS)}")
    add("--shapes", type=shapes, metavar="BROKERSxSHARDS,..", help=f"the clusters to run (default: {defaults})")
    add("--rate", type=int, default=60, metavar="N", help="requests/s of wide (default: 60)")
    add("--rounds", type=int, default=1, metavar="N", help="samples, each on a new cluster (default: 1)")
    add("--size", type=float, default=1.0, metavar="FACTOR", help="scales data volumes and durations (default: 1)")
    add("--warm-up", type=float, default=90, metavar="SECONDS", help="Kafka's minimum warm-up (default: 90)")
    add("--dir", type=Path, default=tempfile.gettempdir(), help="where to put data (default: TMPDIR)")
    add("--keep", action="store_true", help="keep the brokers' data and logs")
    add("--port", type=int, default=19000, metavar="N", help="the first of 100 loopback ports (default: 19000)")
    cores = os.sched_getaffinity(0)
    options = parser.parse_args(arguments, Options(broker_core=cores, client_core=cores, fill_cache=False))
    if min(options.rounds, options.rate) < 1 or not 0 < options.size < math.inf:
        parser.error("--rounds, --rate and --size must be positive")
    if not 0 < options.port <= 65436:
        parser.error("--port must be between 1 and 65436")
    if not options.only or set(options.only) - set(MEASUREMENTS):
        parser.error(f"--only takes some of {','.join(MEASUREMENTS)}")
    return options


def shapes(text: str) -> list[Shape]:
    parsed = []
    for word in text.split(","):
        match = re.fullmatch(r"(\d+)x([1-9]\d*)", word)
        if not match or not REPLICAS <= int(match[1]) <= BROKERS_MAX:
            expected = f"BROKERSxSHARDS with {REPLICAS} to {BROKERS_MAX} brokers, such as 3x8"
            raise argparse.ArgumentTypeError(f"expected {expected}, found {word!r}")
        parsed.append(Shape(int(match[1]), int(match[2])))
    return parsed
