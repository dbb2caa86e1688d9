"""The worker of `src/application/handover.rs`, with librdkafka."""

import os
import sys
import threading
import time
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition  # type: ignore[import-not-found]

RECORDS_BEFORE_FAULT = 10
UNCLOSED_RECORDS = 1000

member, name, bootstrap, *choices = sys.argv[1:]
plan = dict(choice.split("=") for choice in choices)
resumed, closing = threading.Event(), threading.Event()
received = 0


def event(text: str) -> None:
    os.write(1, f"{member} {text}\n".encode())


def obey() -> None:
    while line := os.read(0, 100):
        if b"close" in line:
            closing.set()
        resumed.set()
    # The director is gone.
    os._exit(1)


def id_of(record: Any) -> int:
    return int.from_bytes(record.value()[:8], signed=True)


def send(producer: Any, number: int) -> None:
    key, value = (number % int(plan["keys"])).to_bytes(8), number.to_bytes(8) * (1 + number * 37 % 61)
    producer.produce(f"{name}-output", value, key, headers={"source": "test"})


def send_without_closing() -> None:
    producer = Producer({"bootstrap.servers": bootstrap})
    for number in range(UNCLOSED_RECORDS):
        event(f"send {number} 0")
        send(producer, number)
        event(f"accepted {number}")


def subscribe() -> Any:
    options = {option: value for option, value in plan.items() if "." in option and option != "max.poll.records"}
    options |= {"bootstrap.servers": bootstrap, "group.id": name}
    if plan.get("static") == "yes" and member == "1":
        options["group.instance.id"] = member
    consumer = Consumer(options)
    consumer.subscribe([name])
    return consumer


def receive(consumer: Any) -> list[Any]:
    if plan["api"] == "stream":
        record = consumer.poll(0.1)
        records = [] if record is None else [record]
    else:
        records = consumer.consume(int(plan["max.poll.records"]), 0.1)
    # Errors, such as an exceeded poll interval, arrive as records.
    return [record for record in records if record.error() is None]


def is_fault_due(records: list[Any]) -> bool:
    global received
    is_ripe = received >= RECORDS_BEFORE_FAULT
    received += len(records)
    return is_ripe and bool(records) and member == "1" and not resumed.is_set()


def handle(records: list[Any]) -> None:
    if plan["fault"] in ("stall", "suspend", "cut") and is_fault_due(records):
        event("parked " + " ".join(str(id_of(record)) for record in records))
        resumed.wait()
    for record in records:
        event(f"begin {id_of(record)}")
        if plan["fault"] == "all":
            time.sleep(0.005)
        event(f"end {id_of(record)}")


def serial(consumer: Any) -> None:
    while not closing.is_set():
        records = receive(consumer)
        if plan["fault"] == "partial" and is_fault_due(records):
            handle(records[: len(records) // 2])
            event("rewind by exiting before the end of a poll")
            return
        handle(records)
        if plan["commit"] == "sync" and records:
            try:
                consumer.commit(asynchronous=False)
            except KafkaException as error:
                event(f"rewind after {error}")


def transform(consumer: Any) -> None:
    timeout_ms = 8000 if plan["fault"] == "all" else 600_000
    options = {"transactional.id": f"{name}-{member}", "transaction.timeout.ms": timeout_ms}
    producer = Producer({"bootstrap.servers": bootstrap, **options})
    producer.init_transactions()
    while not closing.is_set():
        if not (records := receive(consumer)):
            continue
        early = consumer.consumer_group_metadata()
        producer.begin_transaction()
        for record in records:
            send(producer, id_of(record))
        producer.flush()
        handle(records)
        ends = {record.partition(): record.offset() + 1 for record in records}
        offsets = [TopicPartition(name, partition, offset) for partition, offset in ends.items()]
        group = consumer.consumer_group_metadata() if plan["metadata"] == "late" else early
        producer.send_offsets_to_transaction(offsets, group)
        producer.commit_transaction()


def main() -> None:
    threading.Thread(target=obey, daemon=True).start()
    if plan["api"] == "send":
        send_without_closing()
    elif plan["api"] == "transform":
        while not closing.is_set():
            consumer = subscribe()
            try:
                transform(consumer)
            except KafkaException as error:
                event(f"rewind after {error}")
            consumer.close()
    else:
        consumer = subscribe()
        serial(consumer)
        if member != "1" or plan.get("ending") != "drop":
            consumer.close()


main()
