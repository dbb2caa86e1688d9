"""Vltava's Rust client against three others, each alone on the clients' core."""

import json
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path

from harness import output_of
from harness.load import TIMEOUT_SECONDS, Properties, Result, Topic
from harness.trial import Group, Trial
from scenarios import schemas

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
# confluent-kafka is compared only with raw bytes and assigned partitions.
FULL_CLIENTS = ("vltava-client", "rdkafka", "franz-go")
ORDER_SCHEMA = Path(__file__).parent.parent / "clients/franz/order.avsc"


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


def measure(trial: Trial, row: str, client: str, work: Callable[[], Result]) -> None:
    result = trial.measure(work, row in ("produce", "exactly-once"))
    trial.record(f"{row}, {client}: records/s", result["records_per_s"])
    trial.record(f"{row}, {client}: CPU, s/GB", result["cpu_s_per_gb"])


def in_turn(trial: Trial, clients: Iterable[str]) -> list[str]:
    return list(clients)[:: -1 if trial.round % 2 else 1]


def compare(trial: Trial, records: int, record_bytes: int, codec: str = "none", is_avro: bool = False) -> None:
    """All consumers read the topic that rdkafka wrote, because a consumer's cost depends on the batches."""
    load: dict[str, object] = {"records": trial.count(records), "record_bytes": record_bytes, "codec": codec}
    clients = in_turn(trial, FULL_CLIENTS if is_avro else TUNING)
    shared = trial.topic(16, f"{trial.scenario}-rdkafka")
    produce, consume = ("produce-avro", "consume-avro") if is_avro else ("produce", "consume")
    if is_avro:
        schema_id = schemas.register(trial, f"{shared.name}-value", ORDER_SCHEMA.read_text())
        load |= {"registry": schemas.registry_url(trial), "schema_id": schema_id}
    for client in clients:
        topic = trial.topic(16, f"{trial.scenario}-{client}")
        measure(trial, "produce", client, partial(run, trial, client, topic, TUNING[client][0], mode=produce, **load))
        if topic != shared:
            trial.delete(topic)
    # The later producers may have pushed the topic out of the page cache, and only the first consumer would pay for it.
    run(trial, clients[0], shared, TUNING[clients[0]][1], mode=consume, **load)
    for client in clients:
        measure(trial, "consume", client, partial(run, trial, client, shared, TUNING[client][1], mode=consume, **load))
    trial.delete(shared)


def as_member(trial: Trial, mode: str, records: int, record_bytes: int) -> None:
    """The only member of a group handles and commits records with 10,000 keys. `exactly-once` copies them too."""
    load: dict[str, object] = {"records": trial.count(records), "record_bytes": record_bytes}
    source = trial.topic(16, trial.scenario)
    run(trial, "rdkafka", source, BATCHING, mode="produce-keyed", **load)
    for client in in_turn(trial, FULL_CLIENTS):
        producer, consumer = TUNING[client]
        output = trial.topic(16, f"{trial.scenario}-{client}-{trial.round}")
        settings = {**producer, **consumer} if mode == "exactly-once" else consumer
        measure(trial, mode, client, partial(run, trial, client, source, settings, mode=mode, name=output.name, **load))
        if mode == "exactly-once":
            # Fails unless all output is committed.
            run(trial, "rdkafka", output, TUNING["rdkafka"][1], mode="consume", **load)
        trial.delete(output)
    trial.delete(source)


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
            "clients-lz4": partial(compare, records=1_200_000, record_bytes=350, codec="lz4"),
            "clients-avro": partial(compare, records=1_500_000, record_bytes=180, is_avro=True),
            "clients-process": partial(as_member, mode="process", records=1_000_000, record_bytes=450),
            "clients-exactly-once": partial(as_member, mode="exactly-once", records=700_000, record_bytes=600),
            "clients-memory": memory,
        },
    )
]
