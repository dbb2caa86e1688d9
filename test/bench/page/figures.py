"""Looks up saved samples, and withholds those of a system that did not sustain the load."""

from statistics import median
from typing import NamedTuple

from harness.results import SUSTAINED, rounded, summary
from harness.saved import Saved

MISSING = "not measured"


class Row(NamedTuple):
    scenario: str
    measurement: str

    @property
    def unit(self) -> str:
        return self.measurement.rpartition(", ")[2]


class Figure(NamedTuple):
    samples: list[float]
    saturated: bool

    @property
    def value(self) -> float | None:
        """The median, if it may be compared."""
        return median(self.samples) if self.samples and not self.saturated else None

    def with_range(self) -> str:
        return self.with_unit("") if self.value is None else summary(self.samples)

    def with_unit(self, unit: str) -> str:
        if self.value is None:
            return "saturated" if self.saturated else MISSING
        return f"{rounded(self.value)} {unit}"


def figure(saved: Saved, row: Row, system: str) -> Figure:
    samples = saved[row.scenario]["samples"] if row.scenario in saved else {}
    return Figure(samples.get(row.measurement, {}).get(system, []), not all(samples.get(SUSTAINED, {}).get(system, [])))


# The README's table and the chart's panels.
HEADLINES = {
    "CPU per record: 200 producers, three replicas, TLS": Row("fleet-light-tls", "CPU per record, µs"),
    "End-to-end p99 latency of that workload": Row("fleet-light-tls", "p99, ms"),
    "CPU for bulk writes, one broker": Row("produce-1k-idem", "CPU, s/GB"),
    "CPU for bulk writes, three replicas": Row("rf3-produce-1k", "CPU, s/GB"),
    "Memory of three brokers under bulk writes": Row("rf3-produce-1k", "RSS, MiB"),
    "Failover: from killing a leader to the next ack": Row("rf3-failover", "kill -9 to next ack, ms"),
}
