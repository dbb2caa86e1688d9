"""Vltava's Rust client against three others, each alone on the clients' core."""

import json
from functools import partial

from harness import output_of
from harness.load import TIMEOUT_SECONDS, Properties, Result, Topic
from harness.trial import Group, Trial

# librdkafka's advice for throughput. The batch size is its default and that of franz-go.
BATCHING: Properties = {"linger.ms": 50, "batch.size": 1_000_000}
# The settings of each client's producer and consumer.
TUNING: dict[str, tuple[Properties, Properties]] = {
    "vltava-client": (BATCHING, {}),
    # By default, its consumer pauses for a second whenever its queue is full.
    "rdkafka": (BATCHING, {"fetch.queue.backoff.ms": 1}),
    "confluent-kafka": (
        {**BATCHING, "send.buffer.bytes": -1},
        {"max.poll.records": 10_000, "receive.buffer.bytes": -1},
    ),
    # By default, its partitioner moves on after 64 KiB. A higher GOGC trades memory for CPU.
    "franz-go": (
        {**BATCHING, "UniformBytesPartitioner": 1_000_000, "GOGC": 400},
        {"FetchMaxBytes": 4 << 20, "GOGC": 400},
    ),
}


def run(trial: Trial, client: str, topic: Topic, settings: Properties, **parameters: object) -> Result:
    parameters |= {
        "client": client,
        "bootstrap": trial.cluster.client_properties["bootstrap.servers"],
        "topic": topic.name,
        "partitions": topic.partitions,
        "settings": ",".join(f"{name}={value}" for name, value in settings.items()),
    }
    words = [word for name, value in parameters.items() for word in (f"--{name.replace('_', '-')}", value)]
    binary = trial.options.franz if client == "franz-go" else trial.options.clients
    result: Result = json.loads(output_of("timeout", "--foreground", TIMEOUT_SECONDS, binary, *words).splitlines()[-1])
    return result


def compare(trial: Trial, records: int, record_bytes: int, codec: str = "none") -> None:
    """All consumers read the topic that rdkafka wrote, because a consumer's cost depends on the batches."""
    load = {"records": trial.count(records), "record_bytes": record_bytes, "codec": codec}
    clients = list(TUNING)[:: -1 if trial.round % 2 else 1]
    shared = trial.topic(16, f"{trial.scenario}-rdkafka")

    def measure(mode: str, client: str, topic: Topic, settings: Properties) -> None:
        result = trial.measure(partial(run, trial, client, topic, settings, mode=mode, **load), mode == "produce")
        trial.record(f"{mode}, {client}: records/s", result["records_per_s"])
        trial.record(f"{mode}, {client}: CPU, s/GB", result["cpu_s_per_gb"])

    for client in clients:
        topic = trial.topic(16, f"{trial.scenario}-{client}")
        measure("produce", client, topic, TUNING[client][0])
        if topic != shared:
            trial.delete(topic)
    # The later producers may have pushed the topic out of the page cache, and only the first consumer would pay for it.
    run(trial, clients[0], shared, TUNING[clients[0]][1], mode="consume", **load)
    for client in clients:
        measure("consume", client, shared, TUNING[client][1])
    trial.delete(shared)


def memory(trial: Trial) -> None:
    """Ten consumers with default settings have each read the start of a large topic. Rust clients only."""
    topic = trial.topic(16, "memory")
    run(trial, "rdkafka", topic, BATCHING, mode="produce", records=max(1000, trial.count(4_000_000)))
    for client in ("vltava-client", "rdkafka", "confluent-kafka"):
        result = run(trial, client, topic, {}, mode="memory", consumers=10)
        trial.record(f"{client}: RSS per consumer, KiB", result["kib_per_consumer"])


GROUPS = [
    Group(
        "clients",
        {
            "clients-100b": partial(compare, records=4_000_000, record_bytes=100),
            "clients-100b-zstd": partial(compare, records=2_000_000, record_bytes=100, codec="zstd"),
            "clients-1k": partial(compare, records=500_000, record_bytes=1024),
            "clients-memory": memory,
        },
    )
]
