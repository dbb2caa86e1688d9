"""Entry point of `cargo xtask bench`: runs the selected scenarios against each system in turn."""

import signal
import sys
import time
from collections.abc import Callable

import mirroring
import scenarios
import threads
import zookeeper
from harness import BenchError, build, fleet, log, machine, saved
from harness.options import Options, parse
from harness.results import Results
from harness.systems import BASELINE, Floor, Kafka, System, Vltava
from harness.trial import Group, Trial
from page import generator
from scenarios import plan


def main(arguments: list[str]) -> int:
    if arguments[:1] == ["generate"]:
        return generator.main(arguments[1:])
    if arguments[:1] == ["mirror"]:
        return mirroring.main(arguments[1:])
    if arguments[:1] == ["threads"]:
        return threads.main(arguments[1:])
    options = parse(arguments)
    if options.list:
        print(scenarios.listing())
        return 0
    groups = scenarios.select(options)
    build_missing(options, groups)
    systems = zookeeper.systems(options) if options.zookeeper else selected_systems(options, groups)
    machine.prepare(options)
    results = Results([system.name for system in systems])
    save = saved.saver(options, results)
    try:
        for group in groups:
            start = time.monotonic()
            if options.zookeeper:
                zookeeper.run_group(group, systems, options, results)
            else:
                for system, steps in plan.trials(group, systems, options):
                    run_trial(Trial(options, system, group, results, steps[0].round), steps, save)
            log(f"{group.name} took {time.monotonic() - start:.0f} s")
    finally:
        print(f"{machine.description()}; rounds: {options.rounds}, size: {options.size:g}\n\n{results.markdown()}")
        if options.json:
            options.json.write_text(results.json())
    return 1 if results.failures else 0


def build_missing(options: Options, groups: list[Group]) -> None:
    options.broker = options.broker or build.broker()
    if any(group.name != "binary" for group in groups):
        options.load = options.load or build.package("load", "vltava-bench-load")
    if any(group.has_floor for group in groups):
        options.fleet = options.fleet or build.package("fleet", "vltava-bench-fleet")
    if any(group.name == "clients" for group in groups):
        options.clients = options.clients or build.package("clients", "vltava-client-bench")
        options.franz = options.franz or build.franz()


def selected_systems(options: Options, groups: list[Group]) -> list[System]:
    systems: list[System] = [Vltava("Vltava", options.broker)]
    if options.baseline:
        systems.append(Vltava(BASELINE, options.baseline))
    if any(group.has_floor for group in groups):
        systems.append(Floor(options.fleet, fleet.PARTITIONS))
    if options.kafka is not None:
        systems.append(Kafka(options.kafka))
    return systems


def run_trial(trial: Trial, steps: list[plan.Step], save: Callable[[], None]) -> None:
    name = trial.system.name
    log(f"{trial.group.name}: starting {name}")
    with trial.results.catching(f"{trial.group.name} on {name}"), trial.running():
        for step in steps:
            trial.scenario, trial.round = step
            log(f"{step.scenario}, round {step.round + 1}: {name}")
            failures = len(trial.results.failures)
            with trial.results.catching(f"{step.scenario} on {name}"):
                trial.group.scenarios[step.scenario](trial)
                save()
            if len(trial.results.failures) > failures:
                trial.cluster.log_warnings()
            trial.cluster.check_running()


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
