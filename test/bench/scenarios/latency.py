"""End-to-end latency, single-record requests, idle connections, scrubbing and fsync on every write."""

from functools import partial

from harness import machine
from harness.load import CONSUMER, IDEMPOTENT, Load, Result, Topic
from harness.trial import Group, Trial
from scenarios import throughput

IDLE_CONNECTIONS = 2000


def fixed_rate(trial: Trial, topic: Topic, rate: int, linger_ms: int = 0, seconds: float = 7) -> Load:
    properties = {**IDEMPOTENT, **CONSUMER, "linger.ms": linger_ms}
    seconds = trial.seconds(seconds)
    return Load("e2e", topic, properties, size=1024, rate=rate, seconds=seconds, skip=seconds * 2 / 7)


def single_records(trial: Trial, seconds: float, producers: int, in_flight: int, acks: str) -> Load:
    return Load(
        "produce",
        trial.topic(16),
        {"acks": acks, "linger.ms": 0, "batch.num.messages": 1},
        size=100,
        run_length=1,
        producers=producers,
        in_flight=in_flight,
        seconds=trial.seconds(seconds),
    )


def record(trial: Trial, result: Result) -> None:
    for percentile in ("p50", "p99", "p99.9"):
        trial.record(f"{percentile}, ms", result[percentile])
    trial.record("CPU, % of a core", result["cpu"] / result["seconds"] * 100)


def warm_up(trial: Trial) -> None:
    topic = trial.topic(1)
    trial.warm_up(single_records(trial, seconds=2, producers=8, in_flight=16, acks="1"), "records")
    trial.run(fixed_rate(trial, topic, rate=2000, seconds=trial.warm_up_seconds / 3))


def end_to_end(trial: Trial, rate: int = 1000, partitions: int = 1, linger_ms: int = 0) -> None:
    record(trial, trial.measure(fixed_rate(trial, trial.topic(partitions), rate, linger_ms)))


def small_requests(trial: Trial, producers: int, in_flight: int = 1, acks: str = "all") -> None:
    result = trial.measure(single_records(trial, 5, producers, in_flight, acks))
    trial.record("CPU per request, µs", result["cpu"] / result["records"] * 1e6)
    trial.record("requests/s", result["records"] / result["seconds"])
    trial.record("p99 to ack, ms", result["p99"])


def idle_connections(trial: Trial) -> None:
    before = trial.cluster.memory_mib()
    with trial.start(Load("idle", None, connections=IDLE_CONNECTIONS)) as client:
        client.wait_until_ready()
        trial.record_idle_cpu()
        trial.record("RSS per connection, KiB", (trial.cluster.memory_mib() - before) * 1024 / IDLE_CONNECTIONS)
        end_to_end(trial)
        trial.record("time to open, ms", client.result()["open_ms"])


def scrubbing(trial: Trial) -> None:
    """The broker scrubs without a pause at the default rate, until the scenario turns that off."""

    def read_bytes() -> int:
        files = [f"/proc/{process.pid}/io" for process in trial.cluster.processes.values()]
        return sum(int(machine.proc_field(file, "read_bytes")) for file in files)

    trial.run(throughput.bulk(trial.topic(16), trial.seconds(8), trial.count(400_000_000 // 1024)))
    live, before = fixed_rate(trial, trial.topic(1), rate=1000, seconds=14), read_bytes()
    result = trial.measure(live)
    trial.record("p99 while scrubbing, ms", result["p99"])
    trial.record("scrubbed, MB", (read_bytes() - before) / 1e6)
    trial.cli("config", "alter", "--broker", "default", "vltava.log.scrub.bytes.per.second=0")
    trial.record("p99 without, ms", trial.measure(live)["p99"])


GROUPS = [
    Group("scrub", {"e2e-1k-scrubbing": scrubbing}, warm_up, settings={"vltava.log.scrub.interval.ms": 1000}),
    Group(
        "latency",
        {
            "e2e-1k-1000rps": end_to_end,
            "e2e-1k-20mbps": partial(end_to_end, rate=20_000, partitions=16, linger_ms=1),
            "small-requests": partial(small_requests, producers=8, in_flight=16, acks="1"),
            "idle-2000": idle_connections,
        },
        warm_up,
    ),
    Group(
        "fsync",
        {
            "produce-1k-group-commit": throughput.produce,
            "group-commit-1-producer": partial(small_requests, producers=1),
            "group-commit-8-producers": partial(small_requests, producers=8),
        },
        throughput.warm_up,
        settings={"log.flush.interval.messages": 1},
    ),
]
