"""Collects samples and formats them as Markdown or JSON."""

import json
import random
import subprocess
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from statistics import median

from harness import BenchError, log

NOISE_CORES_MAX = 0.25
INTERVAL_PAIRS_MIN = 10
# A measurement of scenarios with a fixed rate: 1 if the system kept up, otherwise 0.
SUSTAINED = "sustained"

# Keyed by round, so that a failed round does not shift the pairs.
Samples = dict[int, float]


class Results:
    def __init__(self, systems: list[str]) -> None:
        self.systems = systems
        self.rows: dict[tuple[str, str], dict[str, Samples]] = {}
        self.failures: list[str] = []
        # Pairs of a scenario and a system.
        self.noisy: set[tuple[str, str]] = set()

    def add(self, row: tuple[str, str], system: str, number: int, value: float) -> None:
        self.rows.setdefault(row, {name: {} for name in self.systems})[system][number] = value

    def add_noise(self, scenario: str, system: str, cores: float) -> None:
        if cores > NOISE_CORES_MAX:
            self.noisy.add((scenario, system))

    @contextmanager
    def catching(self, title: str) -> Iterator[None]:
        """Records a failure and lets the run continue."""
        try:
            yield
        except (BenchError, OSError, subprocess.TimeoutExpired) as error:
            self.failures.append(f"FAILED: {title}: {error}")
            log(self.failures[-1])

    def markdown(self) -> str:
        first, *others = self.systems
        header = ["Scenario", "Measurement", *self.systems, *(f"{first} / {other}" for other in others)]
        table = [header, ["---"] * len(header)]
        for row, samples in self.rows.items():
            values = [summary(samples[system].values()) for system in self.systems]
            # A saturated system's cost and latency are not those of the stated load.
            sustained = self.rows.get((row[0], SUSTAINED), {})
            saturated = {system for system, rounds in sustained.items() if not all(rounds.values())}
            ratios = ["-" if {first, other} & saturated else ratio(samples[first], samples[other]) for other in others]
            table.append([*row, *values, *ratios])
        widths = [max(map(len, column)) for column in zip(*table)]
        parts = ["\n".join(f"| {' | '.join(map(str.ljust, cells, widths))} |" for cells in table)]
        if self.noisy:
            titles = "; ".join(map(" on ".join, sorted(self.noisy)))
            parts.append(f"Other processes or kernel writeback used over {NOISE_CORES_MAX} cores during: {titles}")
        return "\n\n".join(parts + self.failures)

    def json(self) -> str:
        rows = [
            [scenario if system == "Vltava" else f"{scenario}, {system}", measurement, list(samples.values())]
            for (scenario, measurement), systems in self.rows.items()
            for system, samples in systems.items()
        ]
        return json.dumps(rows, indent=1)


def summary(values: Collection[float]) -> str:
    if not values:
        return "-"
    spread = f" [{rounded(min(values))}..{rounded(max(values))}]" if len(values) > 1 else ""
    return rounded(median(values)) + spread


def ratio(numerators: Samples, denominators: Samples) -> str:
    """The median of the per-round ratios, with its bootstrap confidence interval if there are enough of them."""
    ratios = [value / denominators[number] for number, value in numerators.items() if denominators.get(number)]
    if len(ratios) < INTERVAL_PAIRS_MIN:
        return summary(ratios)
    generator = random.Random(7)
    medians = sorted(median(generator.choices(ratios, k=len(ratios))) for _ in range(10_000))
    return f"{median(ratios):.3f} (95%: {medians[250]:.3f} to {medians[9_749]:.3f})"


def rounded(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"
