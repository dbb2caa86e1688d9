"""A share group (KIP-932): released records return with a higher delivery count; accepted and rejected ones do not."""

import collections
import os
import subprocess
import time

from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from confluent_kafka.admin import (
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourceType,
)

BOOTSTRAP, PREFIX = os.environ["BOOTSTRAP"], os.environ["PREFIX"]
TOPIC, GROUP = PREFIX + "jobs", PREFIX + "workers"
PLANS = {
    "accept": [AcknowledgeType.ACCEPT],
    "retry": [AcknowledgeType.RELEASE, AcknowledgeType.ACCEPT],
    "reject": [AcknowledgeType.REJECT],
    "last": [AcknowledgeType.ACCEPT],
}

admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
admin.create_topics([NewTopic(TOPIC, 1, 1)])[TOPIC].result(30)
earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
resource = ConfigResource(ResourceType.GROUP, GROUP, incremental_configs=[earliest])
admin.incremental_alter_configs([resource])[resource].result(30)
producer = Producer({"bootstrap.servers": BOOTSTRAP})
counts = collections.defaultdict(list)


def process(consumer, values):
    """Produces the values, and acknowledges them as planned."""
    for value in values:
        producer.produce(TOPIC, value.encode())
    assert producer.flush(30) == 0
    deadline = time.monotonic() + 60
    while any(len(counts[value]) < len(PLANS[value]) for value in values):
        assert time.monotonic() < deadline, f"timed out with the deliveries {dict(counts)}"
        for message in consumer.poll(0.1):
            assert message.error() is None, message.error()
            value = message.value().decode()
            counts[value].append(message.delivery_count())
            assert len(counts[value]) <= len(PLANS[value]), f"{value} was delivered after its acknowledgement"
            consumer.acknowledge(message, PLANS[value][len(counts[value]) - 1])
        results = consumer.commit_sync(30)
        assert not any(results.values()), results


options = {"bootstrap.servers": BOOTSTRAP, "group.id": GROUP, "share.acknowledgement.mode": "explicit"}
with ShareConsumer(options) as consumer:
    consumer.subscribe([TOPIC])
    process(consumer, ["accept", "retry", "reject"])
    process(consumer, ["last"])
    # This client's admin API has no name for the type of a share group, so Kafka's tool reports it.
    tool = ["java", "-XX:TieredStopAtLevel=1", "org.apache.kafka.tools.GroupsCommand"]
    listed = subprocess.check_output([*tool, "--bootstrap-server", BOOTSTRAP, "--list"], text=True)
    assert [GROUP, "Share", "share"] in [line.split() for line in listed.splitlines()], listed
assert counts == {"accept": [1], "retry": [1, 2], "reject": [1], "last": [1]}, counts
