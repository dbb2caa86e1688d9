"""Compares the two metadata stores: ZooKeeper and the built-in quorum.

The difference is smaller than the machine's noise, so both clusters are loaded at the same time and suffer it equally.
"""

from contextlib import ExitStack

from harness import log
from harness.options import Options
from harness.results import Results
from harness.systems import System, Vltava
from harness.trial import Group, Trial
from scenarios import latency, throughput


def systems(options: Options) -> list[System]:
    return [Vltava("ZooKeeper", options.broker, options.zookeeper), Vltava("quorum", options.broker)]


def run_group(group: Group, stores: list[System], options: Options, results: Results) -> None:
    with ExitStack() as stack:
        trials = [stack.enter_context(Trial(options, store, group, results, 0).running()) for store in stores]
        for scenario in group.scenarios:
            for number in range(options.rounds):
                log(f"{scenario}, round {number + 1}")
                for trial in trials:
                    trial.scenario, trial.round = scenario, number
                run_round(trials[:: -1 if number % 2 else 1], is_latency="e2e" in scenario)


def run_round(trials: list[Trial], is_latency: bool) -> None:
    loads = [
        latency.fixed_rate(trial, trial.topic(1), rate=1000)
        if is_latency
        else throughput.bulk(trial.topic(16), seconds=60, records=trial.count(125_000))
        for trial in trials
    ]
    cpu_before = [trial.cluster.cpu_seconds() for trial in trials]
    with ExitStack() as stack:
        clients = [stack.enter_context(trial.start(load)) for trial, load in zip(trials, loads)]
        for trial, client, before in zip(trials, clients, cpu_before):
            result = client.result()
            result["cpu"] = trial.cluster.cpu_seconds() - before
            (latency.record if is_latency else throughput.record)(trial, result)
