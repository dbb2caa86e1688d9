"""Entry point of `cargo xtask bench`: runs the selected scenarios against each system in turn."""

from __future__ import annotations

import itertools
import os
import signal
import sys

import chart
import scenarios
import zookeeper
from harness import BENCH, BenchError, build, fleet, log, machine
from harness.options import Options, parse
from harness.results import Results
from harness.systems import Floor, Kafka, System, Vltava
from harness.trial import Group, Trial


def main(arguments: list[str]) -> int:
    if arguments[:1] == ["chart"]:
        return chart.main(arguments[1:])
    if arguments[:1] == ["clients"]:
        compare_clients(arguments[1:])
    options = parse(arguments)
    if options.list:
        print(scenarios.listing())
        return 0
    groups = scenarios.select(options)
    options.broker = options.broker or build.broker()
    options.load = options.load or build.package("load", "vltava-bench-load")
    systems = zookeeper.systems(options) if options.zookeeper else selected_systems(options)
    if any(group.has_floor for group in groups):
        options.fleet = options.fleet or build.package("fleet", "vltava-bench-fleet")
        systems.append(Floor(options.fleet, fleet.PARTITIONS))
    machine.prepare(options)
    results = Results([system.name for system in systems])
    try:
        for group in groups:
            if options.zookeeper:
                zookeeper.run_group(group, systems, options, results)
            else:
                run_group(group, systems, options, results)
    finally:
        print(f"{machine.description()}; rounds: {options.rounds}, size: {options.size:g}\n\n{results.markdown()}")
        if options.json:
            options.json.write_text(results.json())
    return 1 if results.failures else 0


def selected_systems(options: Options) -> list[System]:
    systems: list[System] = [Vltava("Vltava", options.broker)]
    if options.baseline:
        systems.append(Vltava("baseline", options.baseline))
    if options.kafka is not None:
        systems.append(Kafka(options.kafka))
    return systems


def run_group(group: Group, systems: list[System], options: Options, results: Results) -> None:
    rounds = list(range(options.rounds))
    for numbers in [rounds] if group.reuses_cluster else [[number] for number in rounds]:
        for system in systems[:: -1 if numbers[0] % 2 else 1]:
            if group.scenarios_on(system):
                run_trial(Trial(options, system, group, results, numbers[0]), numbers)


def run_trial(trial: Trial, rounds: list[int]) -> None:
    name = trial.system.name
    log(f"{trial.group.name}: starting {name}")
    with trial.results.catching(f"{trial.group.name} on {name}"), trial.running():
        for trial.scenario, trial.round in itertools.product(trial.group.scenarios_on(trial.system), rounds):
            log(f"{trial.scenario}, round {trial.round + 1}: {name}")
            with trial.results.catching(f"{trial.scenario} on {name}"):
                trial.group.scenarios[trial.scenario](trial)
            trial.cluster.check_running()


def compare_clients(arguments: list[str]) -> None:
    given = {argument.partition("=")[0] for argument in arguments}
    if not given & {"--broker", "--help", "-h"}:
        arguments += ["--broker", build.broker()]
    if not given & {"--bench", "--help", "-h"}:
        arguments += ["--bench", build.package("clients", "vltava-client-bench")]
    os.execv(sys.executable, [sys.executable, str(BENCH / "clients/compare.py"), *arguments])


if __name__ == "__main__":
    # Unwind as for Ctrl-C, so that the brokers are stopped and the results so far are printed.
    for signal_number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(signal_number, signal.default_int_handler)
    try:
        sys.exit(main(sys.argv[1:]))
    except (BenchError, OSError) as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        sys.exit("interrupted: the results are incomplete")
