"""The loads: wide requests at a fixed rate, and compressed batches as fast as the brokers take them."""

import itertools
import math
import random
import socket
import time
from concurrent.futures import ThreadPoolExecutor

from harness.load import Result
from harness.trial import Trial
from threads import wire

WIDE_PARTITIONS, VALUE_BYTES = 32, 200
BUSY_CONNECTIONS_PER_BROKER, BUSY_BATCH_RECORDS = 16, 4000
# Compressed, before replication.
BUSY_BYTES_MAX = 1 << 30


class Producer:
    """A connection to one broker, with one request in flight."""

    def __init__(self, trial: Trial, index: int, partitions: list[wire.Partition]) -> None:
        self.connection = trial.services.enter_context(trial.cluster.connect(index))
        self.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.led = sorted(each.id for each in partitions if each.leader == trial.cluster.nodes[index].id)


class Wide:
    """Sends to the brokers in turn, each time to a random selection of partitions, as a keyed producer does."""

    def __init__(self, trial: Trial, partitions: list[wire.Partition]) -> None:
        self.producers = [Producer(trial, index, partitions) for index in range(trial.group.nodes)]
        self.rate, self.random = trial.options.rate, random.Random(7)
        self.batch = wire.record_batch([self.random.randbytes(VALUE_BYTES)])
        # A partition's first append costs more than later ones.
        for producer in self.producers:
            wire.produce(producer.connection, producer.led, self.batch)

    def run(self, seconds: float) -> Result:
        start, latencies_ms = time.monotonic(), []
        for number, producer in enumerate(itertools.cycle(self.producers), 1):
            partitions = self.random.sample(producer.led, WIDE_PARTITIONS)
            sent = time.monotonic()
            wire.produce(producer.connection, partitions, self.batch)
            latencies_ms.append((time.monotonic() - sent) * 1e3)
            time.sleep(max(0, start + number / self.rate - time.monotonic()))
            if time.monotonic() >= start + seconds:
                break
        latencies_ms.sort()
        percentiles = {f"p{rank}": latencies_ms[math.ceil(len(latencies_ms) * rank / 100) - 1] for rank in (50, 99)}
        return {"requests": len(latencies_ms), **percentiles}


class Busy:
    """Repetitive gzip batches cost the client, the network and the disk little, but the leader must decompress them."""

    def __init__(self, trial: Trial, partitions: list[wire.Partition]) -> None:
        indexes = list(range(trial.group.nodes)) * BUSY_CONNECTIONS_PER_BROKER
        self.producers = [Producer(trial, index, partitions) for index in indexes]
        generator = random.Random(7)
        self.batch = wire.record_batch([generator.randbytes(VALUE_BYTES)] * BUSY_BATCH_RECORDS, is_compressed=True)
        for producer in self.producers:
            # Otherwise a broker's connections would all wait for the same shard.
            generator.shuffle(producer.led)

    def run(self, seconds: float, bytes_max: int) -> Result:
        deadline, cpu_before = time.monotonic() + seconds, time.process_time()
        requests_max = bytes_max / len(self.batch) / len(self.producers)

        def send(producer: Producer) -> int:
            # Whole passes give each of a broker's partitions the same load, however slow its shard is.
            requests = 0
            while True:
                for partition in producer.led:
                    wire.produce(producer.connection, [partition], self.batch)
                requests += len(producer.led)
                if requests >= requests_max or time.monotonic() >= deadline:
                    return requests

        with ThreadPoolExecutor(len(self.producers)) as pool:
            return {"requests": sum(pool.map(send, self.producers)), "client_cpu": time.process_time() - cpu_before}
