"""Share groups, with the Java client."""

import json
from functools import partial

from harness import BENCH, output_of
from harness.load import TIMEOUT_SECONDS, Result
from harness.systems import Kafka
from harness.trial import Group, Trial
from scenarios import throughput

RECORDS = 3_000_000
RECORD_BYTES = 100


def run_consumers(trial: Trial, consumers: int) -> Result:
    topic = trial.topic(16, "queue")
    java = ["timeout", "--foreground", TIMEOUT_SECONDS, *Kafka(trial.options.kafka or "").java, "-Xmx1G"]
    servers = trial.cluster.client_properties["bootstrap.servers"]
    output = output_of(*java, BENCH / "kafka/ShareLoad.java", servers, topic.name, consumers, trial.filled[topic])
    result: Result = json.loads(output.splitlines()[-1])
    return result


def warm_up(trial: Trial) -> None:
    topic = trial.topic(16, "queue")
    # Batches of 16 KiB, the Java producer's default.
    properties = {**throughput.ACKS_1, "batch.size": 16384}
    produced = trial.run(throughput.bulk(topic, 60, trial.count(RECORDS), RECORD_BYTES, properties))
    trial.filled[topic] = int(produced["records"])
    if isinstance(trial.system, Kafka):
        trial.warm_up(partial(run_consumers, trial, 8), "records")


def consume(trial: Trial, consumers: int) -> None:
    result = trial.measure(partial(run_consumers, trial, consumers))
    trial.record("CPU per acknowledged record, ns", result["cpu"] / result["records"] * 1e9)
    trial.record("records/s", result["records"] / result["seconds"])
    trial.record("first record, ms", result["first_ms"])


GROUPS = [Group("share", {f"share-{count}": partial(consume, consumers=count) for count in (1, 8, 64)}, warm_up)]
