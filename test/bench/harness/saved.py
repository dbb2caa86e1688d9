"""The file of saved results. A run replaces the scenarios that it measures, and keeps the others."""

import datetime
import json
import re
from collections.abc import Callable
from pathlib import Path
from typing import TypedDict

from harness import ROOT, BenchError, build, machine, output_of
from harness.options import Options
from harness.results import Results
from harness.systems import BASELINE


class Conditions(TypedDict):
    date: str
    machine: str
    build: str
    kafka: str | None
    size: float
    fill_cache: bool


class Scenario(TypedDict):
    conditions: Conditions
    rounds: int
    # The systems that other processes disturbed.
    noisy: list[str]
    # By measurement, then by system.
    samples: dict[str, dict[str, list[float]]]


Saved = dict[str, Scenario]


def saver(options: Options, results: Results) -> Callable[[], None]:
    """Returns a function that saves the results so far, or does nothing without `--save`."""
    path = options.save
    if not path:
        return lambda: None
    conditions = Conditions(
        date=datetime.datetime.now(datetime.UTC).date().isoformat(),
        machine=machine.description(),
        build=options.build or output_of("git", "-C", ROOT, "rev-parse", "--short", "HEAD").strip(),
        kafka=None if options.kafka is None else build.kafka_version(options.kafka),
        size=options.size,
        fill_cache=options.fill_cache,
    )
    # An unusable file should fail now, not after the first scenario.
    update(path, {})
    return lambda: update(path, scenarios(results, conditions))


def scenarios(results: Results, conditions: Conditions) -> Saved:
    """Leaves out the baseline: the page does not compare builds."""
    saved: Saved = {}
    for (name, measurement), systems in results.rows.items():
        samples = {
            system: [float(f"{value:.5g}") for value in rounds.values()]
            for system, rounds in systems.items()
            if rounds and system != BASELINE
        }
        if samples:
            noisy = sorted(system for at, system in results.noisy if at == name and system != BASELINE)
            scenario = saved.setdefault(name, Scenario(conditions=conditions, rounds=0, noisy=noisy, samples={}))
            scenario["samples"][measurement] = samples
            scenario["rounds"] = max(scenario["rounds"], *map(len, samples.values()))
    return saved


def read(path: Path) -> Saved:
    try:
        saved: Saved = json.loads(path.read_text())
    except ValueError as error:
        raise BenchError(f"failed to parse {path}: {error}") from error
    return saved


def update(path: Path, measured: Saved) -> None:
    text = json.dumps((read(path) if path.exists() else {}) | measured, indent=1, ensure_ascii=False)
    # One line for each list, so that a diff is readable.
    text = re.sub(r"\[\n[^][]*\]", lambda samples: json.dumps(json.loads(samples[0])), text)
    partial = path.with_suffix(".partial")
    partial.write_text(text + "\n")
    partial.replace(path)
