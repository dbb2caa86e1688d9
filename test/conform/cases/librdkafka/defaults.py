"""librdkafka with only the options that it requires: BOOTSTRAP TASK TOPIC [ARGUMENT]. See src/drills/network/clients.rs."""

import signal
import sys
import threading

from confluent_kafka import AcknowledgeType, Consumer, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, NewPartitions

BOOTSTRAP, TASK, TOPIC, *ARGUMENTS = sys.argv[1:]
OPTIONS = {"bootstrap.servers": BOOTSTRAP}


def send(producer, timestamp=0):
    errors = []
    for line in sys.stdin:
        producer.produce(TOPIC, line.strip(), timestamp=timestamp, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    assert not any(errors), errors


def produce(timestamp=0):
    send(Producer(OPTIONS), int(timestamp))


def abort():
    producer = Producer(OPTIONS | {"transactional.id": "aborter"})
    producer.init_transactions()
    producer.begin_transaction()
    send(producer)
    producer.abort_transaction()


def until_signal():
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    return iter(stopping.is_set, True)


def show(message):
    assert message.error() is None, message.error()
    print(message.value().decode(), flush=True)


def consume(group):
    with Consumer(OPTIONS | {"group.id": group}) as consumer:
        consumer.subscribe([TOPIC])
        for _ in until_signal():
            if (message := consumer.poll(0.2)) is not None:
                show(message)


def work(group):
    mode = {"share.acknowledgement.mode": "explicit"} if TASK == "release" else {}
    with ShareConsumer(OPTIONS | {"group.id": group} | mode) as worker:
        worker.subscribe([TOPIC])
        for _ in until_signal():
            for message in worker.poll(0.2):
                show(message)
                if mode:
                    worker.acknowledge(message, AcknowledgeType.RELEASE)
            worker.commit_sync(30)


def delete():
    admin = AdminClient(OPTIONS)
    admin.delete_topics([TOPIC])[TOPIC].result()


def add_partitions(total):
    admin = AdminClient(OPTIONS)
    admin.create_partitions([NewPartitions(TOPIC, int(total))])[TOPIC].result()


TASKS = {
    "produce": produce,
    "abort": abort,
    "consume": consume,
    "accept": work,
    "release": work,
    "delete": delete,
    "add-partitions": add_partitions,
}
TASKS[TASK](*ARGUMENTS)
