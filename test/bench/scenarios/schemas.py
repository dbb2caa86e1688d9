"""The cost of schema validation in the broker."""

import json
import urllib.request
from functools import partial

from harness import BenchError
from harness.load import IDEMPOTENT
from harness.systems import Vltava
from harness.trial import Group, Trial
from scenarios import throughput

# The registry's default port is the client port plus this.
PORT_STEP = 8989


def registry_url(trial: Trial) -> str:
    return f"http://127.0.0.1:{trial.cluster.nodes[0].port + PORT_STEP}"


def register(trial: Trial, subject: str, schema: str = '"bytes"') -> int:
    url = f"{registry_url(trial)}/subjects/{subject}/versions"
    body = json.dumps({"schema": schema}).encode()
    request = urllib.request.Request(url, body, {"Content-Type": "application/json"})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as response:
        return int(json.load(response)["id"])


def produce(trial: Trial, size: int, codec: str, is_validated: bool) -> None:
    """Both variants send the same records, which have a schema id."""
    if not isinstance(trial.system, Vltava):
        raise BenchError("this group runs only on Vltava")
    topic = trial.topic(16, f"bench-{trial.scenario}-{trial.round}")
    schema_id = register(trial, f"{topic.name}-value")
    if is_validated:
        trial.cli("topic", "alter", topic.name, "--config", "confluent.value.schema.validation=true")
    records = trial.count((700_000_000 if size == 1024 else 250_000_000) // size)
    load = throughput.bulk(topic, trial.seconds(8), records, size, {**IDEMPOTENT, "compression.type": codec})
    load.arguments += ["--schema-id", str(schema_id)]
    throughput.record(trial, trial.measure(load, writes_in_bulk=True))
    trial.delete(topic)


LOADS = {"1k": (1024, "none"), "100b": (100, "none"), "1k-lz4": (1024, "lz4")}
GROUPS = [
    Group(
        "schemas",
        {
            f"produce-{name}-{variant}": partial(produce, size=size, codec=codec, is_validated=variant == "validated")
            for name, (size, codec) in LOADS.items()
            for variant in ("unvalidated", "validated")
        },
        throughput.warm_up,
    )
]
