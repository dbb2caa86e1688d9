"""Reads, writes and administers either cluster with librdkafka, which shares no code with the mirror."""

import logging
import subprocess
import time
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import Future
from contextlib import closing
from typing import Any, NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec, PartitionMetadata
from harness.cluster import Cluster

TIMEOUT_SECONDS = 300
# Clients log every refused connection while a broker is down.
SILENT = logging.getLogger("librdkafka")
SILENT.disabled = True


class Record(NamedTuple):
    key: bytes | None
    value: bytes | None
    # Its type and its value.
    timestamp: tuple[int, int]
    headers: object


# By partition and offset, in that order.
Records = dict[tuple[int, int], Record]


class Site:
    """A running cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.servers = str(cluster.client_properties["bootstrap.servers"])
        self.properties = {"bootstrap.servers": self.servers, "logger": SILENT, "reconnect.backoff.max.ms": 1000}
        self.admin = AdminClient(self.properties)

    def close(self) -> None:
        del self.admin

    def cli(self, *arguments: object, succeeds: bool = True) -> str:
        """Runs a `vltava` command and returns all its output."""
        command = [self.cluster.options.broker, *map(str, arguments), "--bootstrap", self.servers]
        done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
        output = done.stdout + done.stderr
        assert (done.returncode == 0) == succeeds, f"{command[1:]} exited with status {done.returncode}:\n{output}"
        return output

    def producer(self, properties: Mapping[str, object] | None = None) -> Producer:
        return Producer({**self.properties, "enable.idempotence": True, **(properties or {})})

    def transactional_producer(self, name: str, properties: Mapping[str, object] | None = None) -> Producer:
        producer = self.producer({"transactional.id": name, **(properties or {})})
        producer.init_transactions(TIMEOUT_SECONDS)
        return producer

    def consumer(self, group: str, properties: Mapping[str, object] | None = None) -> closing[Consumer]:
        defaults = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest", "check.crcs": True}
        return closing(Consumer({**self.properties, **defaults, **(properties or {})}))

    def create(self, topic: str, configs: Mapping[str, str] | None = None) -> None:
        finish(self.admin.create_topics([NewTopic(topic, 3, len(self.cluster.nodes), config=dict(configs or {}))]))
        eventually(f"{topic} has leaders", lambda: self.ends(topic))

    def partitions(self, topic: str) -> dict[int, PartitionMetadata]:
        return dict(self.admin.list_topics(topic, timeout=10).topics[topic].partitions)

    def is_whole(self) -> bool:
        """Whether every broker is registered and every replica is in sync."""
        self.cluster.check_running()
        metadata = self.admin.list_topics(timeout=10)
        partitions = [partition for topic in metadata.topics.values() for partition in topic.partitions.values()]
        is_replicated = all(it.leader >= 0 and len(it.isrs) == len(it.replicas) for it in partitions)
        return is_replicated and len(metadata.brokers) == len(self.cluster.nodes)

    def starts(self, topic: str) -> dict[int, int]:
        return self.offsets(topic, OffsetSpec.earliest())

    def ends(self, topic: str) -> dict[int, int]:
        return self.offsets(topic, OffsetSpec.latest())

    def offsets(self, topic: str, spec: OffsetSpec) -> dict[int, int]:
        wanted = {TopicPartition(topic, index): spec for index in self.partitions(topic)}
        found = self.admin.list_offsets(wanted, request_timeout=10) if wanted else {}
        return {name.partition: future.result().offset for name, future in found.items()}

    def committed(self, group: str, topic: str) -> dict[int, int]:
        with self.consumer(group) as consumer:
            found = consumer.committed([TopicPartition(topic, index) for index in self.partitions(topic)], 30)
        return {it.partition: it.offset for it in found if it.offset >= 0}

    def delete_records(self, topic: str, before: Mapping[int, int]) -> None:
        finish(self.admin.delete_records([TopicPartition(topic, *position) for position in before.items()]))

    def write(self, topic: str, values: Iterable[bytes], properties: Mapping[str, object] | None = None) -> None:
        send(self.producer(properties), topic, values)

    def read(self, topic: str, isolation: str = "read_committed") -> Records:
        records: Records = {}
        unread, deadline = set(self.partitions(topic)), time.monotonic() + TIMEOUT_SECONDS
        properties = {"isolation.level": isolation, "enable.partition.eof": True, "fetch.wait.max.ms": 20}
        with self.consumer("reader", properties) as consumer:
            consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in unread])
            while unread:
                assert time.monotonic() < deadline, f"did not reach the end of {topic} {unread} on {self.servers}"
                for it in consumer.consume(1000, 0.1):
                    position, error = (it.partition(), it.offset()), it.error()
                    if error:
                        assert error.code() == KafkaError._PARTITION_EOF, f"{topic} {position}: {error}"
                        unread.discard(it.partition())
                    else:
                        assert position not in records, f"{topic} {position} was delivered twice"
                        records[position] = Record(it.key(), it.value(), it.timestamp(), it.headers())
        return dict(sorted(records.items()))

    def values(self, topic: str) -> list[bytes]:
        return [record.value or b"" for record in self.read(topic).values()]


def send(producer: Producer, topic: str, values: Iterable[bytes]) -> None:
    """Spreads the values over three partitions, and waits for their acknowledgements."""
    errors: list[KafkaError | None] = []
    for index, value in enumerate(values):
        producer.produce(topic, value, partition=index % 3, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(TIMEOUT_SECONDS) == 0, f"writing to {topic} timed out"
    assert not any(errors), f"writing to {topic} failed: {next(filter(None, errors))}"


def finish(futures: Mapping[Any, Future[Any]]) -> None:
    for future in futures.values():
        future.result()


def eventually(expectation: str, holds: Callable[[], object], explain: Callable[[], str] = str) -> None:
    deadline, failure = time.monotonic() + TIMEOUT_SECONDS, None
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except KafkaException as error:
            failure = error
        time.sleep(1)
    raise AssertionError(f"timed out waiting until {expectation}\n{explain()}") from failure
