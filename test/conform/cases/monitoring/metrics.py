"""The page for Prometheus, read by the parser of its own client library, and what the dashboard asks of it."""

import json
import os
import re
import sys
import urllib.request
from pathlib import Path

from kafka import KafkaConsumer, KafkaProducer, TopicPartition
from prometheus_client.openmetrics.parser import text_string_to_metric_families

bootstrap = os.environ["BOOTSTRAP"]
page_at = f"http://{sys.argv[1]}"

producer = KafkaProducer(bootstrap_servers=bootstrap)
for number in range(100):
    producer.send("orders", b"%d" % number, partition=0)
producer.flush()
consumer = KafkaConsumer(bootstrap_servers=bootstrap, group_id="billing", enable_auto_commit=False)
partition = TopicPartition("orders", 0)
consumer.assign([partition])
consumer.seek(partition, 40)
next(iter(consumer))
consumer.commit()

with urllib.request.urlopen(f"{page_at}/health", timeout=10) as answer:
    # Whoever runs many tests at a time may have a slow disk, which is worth a look and no more.
    told = answer.read().decode().splitlines()
    assert told == ["healthy"] or all(line.startswith("slow_disk: ") for line in told[1:]), told
with urllib.request.urlopen(f"{page_at}/metrics", timeout=10) as answer:
    text = answer.read().decode()

samples, families = {}, set()
for family in text_string_to_metric_families(text):
    families.add(family.name)
    for sample in family.samples:
        samples.setdefault(sample.name, []).append(sample)


def value(name, **labels):
    found = [one.value for one in samples[name] if all(one.labels.get(key) == wanted for key, wanted in labels.items())]
    assert len(found) == 1, f"{name} {labels}: {found}"
    return found[0]


assert value("vltava_topic_records_in_total", topic="orders") == 100
assert value("vltava_group_lag", group="billing", topic="orders", partition="0") == 59
assert value("vltava_ready") == 1
assert value("kafka_controller_kafkacontroller_activecontrollercount") == 1
produced = [one for one in samples["vltava_request_duration_seconds_bucket"] if one.labels["api"] == "Produce"]
assert produced[-1].labels["le"] == "+Inf" and produced[-1].value == value("vltava_request_duration_seconds_count", api="Produce")

dashboard = json.loads((Path(sys.argv[0]).parents[4] / "docs/grafana-dashboard.json").read_text())
expressions = [target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])]
assert len(expressions) > 15
alerts = re.findall(r"expr: (.*)", (Path(sys.argv[0]).parents[4] / "docs/monitoring.md").read_text())
assert len(alerts) > 5
for expression in expressions + alerts:
    for name in re.findall(r"\b(?:vltava|process)_\w+", expression):
        # Where nothing is wrong, there is nothing to tell of that.
        assert name in samples or name.removesuffix("_total") in families, f"{name} is used but not exported"
print("ok")
