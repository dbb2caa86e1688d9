"""The generated blocks of Markdown, by the name in their markers."""

from collections.abc import Iterable, Iterator
from itertools import product

from harness.results import NOISE_CORES_MAX, rounded
from harness.saved import Saved
from page.figures import HEADLINES, MISSING, Row, figure
from scenarios.clients import TUNING
from scenarios.plan import PAGE


def rows(scenario: str, *measurements: str) -> list[Row]:
    return [Row(scenario, measurement) for measurement in measurements]


COST = ("CPU per record, µs", "CPU, % of a core", "p50, ms", "p99, ms", "RSS, MiB")
STEPS = tuple(f"{step} per record" for step in ("system calls", "wake-ups", "follower fetches", "consumer fetches"))
LIGHT = [*rows("fleet-light-tls", *COST, *STEPS[:2]), *rows("fleet-light", COST[0], COST[3])]
BUSY = [
    *rows("fleet-busy-tls", *COST, *STEPS),
    *rows("fleet-busy", *COST[:2], COST[3]),
    *rows("fleet-busy-sessionless", COST[0], COST[3]),
    *rows("fleet-steady", COST[0], COST[3], "p99.9, ms"),
]
OTHERS = [
    *rows("produce-1k-idem", "CPU, s/GB", "MB/s", "peak RSS, MiB"),
    *rows("consume-1k-hot", "CPU, s/GB", "MB/s"),
    *rows("small-requests", "CPU per request, µs", "requests/s", "p99 to ack, ms"),
    *rows("share-64", "CPU per acknowledged record, ns", "records/s", "first record, ms"),
    *rows("rf3-produce-1k", "CPU, s/GB", "MB/s", "RSS, MiB"),
    *rows("rf3-failover", "kill -9 to next ack, ms"),
]
IDLE = rows(
    "idle-50000p",
    "idle CPU, % of a core",
    "RSS, MiB",
    "p99 alone, ms",
    "p99 beside them, ms",
    "kill -9 to next ack, ms",
)
HEALING = rows("e2e-1k-healing", "p99 before, ms", "p99 while healing, ms", "copied, MB/s")
CLIENT_LOADS = {
    "clients-100b": "100 B",
    "clients-100b-zstd": "100 B with zstd",
    "clients-1k": "1 KiB",
    "clients-lz4": "350 B with lz4",
    "clients-avro": "Avro with 180 B of text",
    "clients-process": "450 B",
    "clients-exactly-once": "600 B",
}
CLIENT_MODES = ("produce", "consume", "process", "exactly-once")
CLIENT_MEASUREMENTS = ("records/s", "CPU, s/GB")


def blocks(saved: Saved) -> dict[str, str]:
    return {
        "headlines": headlines(saved),
        "conditions": conditions(saved),
        "fleet-light": rate(saved, "fleet-light") + comparison(saved, LIGHT, ["Vltava", "Kafka", "floor"]),
        "fleet-busy": rate(saved, "fleet-busy") + comparison(saved, BUSY, ["Vltava", "floor"]),
        "others": comparison(saved, OTHERS, ["Vltava", "Kafka"]),
        "idle": comparison(saved, IDLE, ["Vltava"]),
        "healing": comparison(saved, HEALING, ["Vltava"]),
        "clients": clients(saved),
        "slower": "\n".join(slower(saved)) or "In this run, Vltava is not behind Kafka or another client in any row.",
    }


def table(header: list[str], body: Iterable[list[str]]) -> str:
    lines = [f"| {' | '.join(cells)} |" for cells in (header, *body)]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def headlines(saved: Saved) -> str:
    body = (
        [title, *(figure(saved, row, system).with_unit(row.unit) for system in ("Vltava", "Kafka"))]
        for title, row in HEADLINES.items()
    )
    return table(["Measurement", "Vltava", kafka(saved)], body) + "".join(f"\n\n{line}" for line in smoke_test(saved))


def kafka(saved: Saved) -> str:
    compared = [it for it in saved.values() if any("Kafka" in systems for systems in it["samples"].values())]
    versions = {version for scenario in compared if (version := scenario["conditions"]["kafka"])}
    return f"Apache Kafka {' and '.join(sorted(versions))}".strip()


def smoke_test(saved: Saved) -> list[str]:
    reduced = any(scenario["conditions"]["size"] < 1 for scenario in saved.values())
    return ["**These figures are from a smoke test at reduced size. Do not rely on them.**"] if reduced else []


def conditions(saved: Saved) -> str:
    """Names the scenarios of each run only if there were several."""
    runs: dict[str, list[str]] = {}
    for name, scenario in saved.items():
        run = scenario["conditions"]
        cache = "with" if run["fill_cache"] else "without"
        text = f"build {run['build']} on {run['date']}, {cache} `--fill-cache`, on {run['machine']}."
        runs.setdefault(text, []).append(f"`{name}`")
    parts = [
        f"{', '.join(names)}: {text}" if len(runs) > 1 else f"Measured with {text}" for text, names in runs.items()
    ]
    parts.append(f"The comparison is with {kafka(saved)}.")
    if noisy := [f"`{name}` ({', '.join(scenario['noisy'])})" for name, scenario in saved.items() if scenario["noisy"]]:
        parts.append(f"Other processes or kernel writeback used over {NOISE_CORES_MAX} cores in {', '.join(noisy)}.")
    return "\n\n".join(["\n".join(parts), *smoke_test(saved)])


def rate(saved: Saved, prefix: str) -> str:
    rates = {
        name: rounded(offered)
        for name in saved
        if name.startswith(prefix) and (offered := figure(saved, Row(name, "offered requests/s"), "floor").value)
    }
    distinct = set(rates.values())
    text = (
        distinct.pop() if len(distinct) == 1 else " and ".join(f"{value} (`{name}`)" for name, value in rates.items())
    )
    return f"Produce requests per second: {text or MISSING}.\n\n"


def comparison(saved: Saved, selected: list[Row], systems: list[str]) -> str:
    def cells(row: Row) -> list[str]:
        ours, *others = (figure(saved, row, system) for system in systems)
        ratios = [rounded(ours.value / other.value) if ours.value and other.value else "" for other in others]
        return [f"`{row.scenario}`", row.measurement, *(each.with_range() for each in (ours, *others)), *ratios]

    header = ["Scenario", "Measurement", *map(str.capitalize, systems), *(f"Vltava / {other}" for other in systems[1:])]
    # Scenarios beyond the `page` set appear once they have been saved.
    return table(header, (cells(row) for row in selected if row.scenario in PAGE or row.scenario in saved))


def client_value(saved: Saved, scenario: str, mode: str, client: str, measurement: str) -> float | None:
    return figure(saved, Row(scenario, f"{mode}, {client}: {measurement}"), "Vltava").value


def clients(saved: Saved) -> str:
    def cell(scenario: str, mode: str, client: str) -> str:
        rate, cpu = (client_value(saved, scenario, mode, client, measurement) for measurement in CLIENT_MEASUREMENTS)
        return f"{rate / 1e6:.2f} ({rounded(cpu)})" if rate and cpu else MISSING

    body = (
        [f"{mode.capitalize()} {load}", *(cell(scenario, mode, client) for client in TUNING)]
        for mode, (scenario, load) in product(CLIENT_MODES, CLIENT_LOADS.items())
        if client_value(saved, scenario, mode, "vltava-client", "records/s")
    )
    return table(["Load", *TUNING], body)


def slower(saved: Saved) -> Iterator[str]:
    """Every row of the page in which Vltava's median is worse than Kafka's, or its client's than another client's."""
    for row in LIGHT + OTHERS:
        ours, theirs = (figure(saved, row, system).value for system in ("Vltava", "Kafka"))
        yield from deficit(f"`{row.scenario}`", row.measurement, ours, {"Kafka": theirs})
    for mode, (scenario, load), measurement in product(CLIENT_MODES, CLIENT_LOADS.items(), CLIENT_MEASUREMENTS):
        values = {client: client_value(saved, scenario, mode, client, measurement) for client in TUNING}
        yield from deficit(f"The Rust client, {mode} {load}", measurement, values.pop("vltava-client"), values)


def deficit(title: str, measurement: str, ours: float | None, others: dict[str, float | None]) -> Iterator[str]:
    sign = -1 if measurement.endswith(("MB/s", "records/s", "requests/s")) else 1
    better = [(sign * value, name) for name, value in others.items() if ours and value and sign * value < sign * ours]
    if ours and better:
        best, name = min(better)
        yield f"- {title} ({measurement}): {rounded(ours)} against {rounded(abs(best))} for {name}."
