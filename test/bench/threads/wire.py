"""Metadata and Produce for one topic. A client library would choose a request's partitions, and retry errors."""

import gzip
import io
import socket
import struct
import time
from collections.abc import Sequence
from typing import NamedTuple

from harness import BenchError

TOPIC = "threads"
TOPIC_ARRAY = struct.pack(">ih", 1, len(TOPIC)) + TOPIC.encode()
# API keys, with the first versions that have record batches and can turn off topic creation.
PRODUCE, METADATA = (0, 3), (3, 4)
NULL, ACKS_ALL, TIMEOUT_MS = -1, -1, 30_000
MAGIC, GZIP = 2, 1
CASTAGNOLI_REVERSED = 0x82F63B78
# UNKNOWN_TOPIC_OR_PARTITION and LEADER_NOT_AVAILABLE, which Metadata returns during creation and elections.
PENDING = (3, 5)


class Partition(NamedTuple):
    id: int
    leader: int
    replicas: list[int]
    isr: list[int]


class Metadata(NamedTuple):
    brokers: list[int]
    partitions: list[Partition]


class Response(io.BytesIO):
    def integer(self, size: int = 4) -> int:
        data = self.read(size)
        if len(data) < size:
            raise BenchError("a broker closed the connection or sent a truncated response")
        return int.from_bytes(data, "big", signed=True)

    def integers(self) -> list[int]:
        return [self.integer() for _ in range(self.integer())]

    def skip_string(self) -> None:
        self.read(max(0, self.integer(2)))

    def check_error(self, subject: str, expected: Sequence[int] = ()) -> None:
        if (code := self.integer(2)) and code not in expected:
            raise BenchError(f"{subject} failed with error code {code}")


def metadata(connection: socket.socket) -> Metadata:
    response = exchange(connection, METADATA, TOPIC_ARRAY + struct.pack("?", False))
    result = Metadata([], [])
    response.integer()  # throttle_time_ms
    for _ in range(response.integer()):
        result.brokers.append(response.integer())
        response.skip_string()  # host
        response.integer()  # port
        response.skip_string()  # rack
    response.skip_string()  # cluster_id
    response.read(8)  # controller_id and the number of topics
    response.check_error("Metadata", PENDING)
    response.skip_string()  # name
    response.read(1)  # is_internal
    for _ in range(response.integer()):
        response.check_error("Metadata of a partition", PENDING)
        index, leader = response.integer(), response.integer()
        result.partitions.append(Partition(index, leader, response.integers(), response.integers()))
    return result


def produce(connection: socket.socket, partitions: Sequence[int], batch: bytes) -> None:
    """Appends `batch` to each partition, and waits for the acknowledgement."""
    parts = [struct.pack(">hhi", NULL, ACKS_ALL, TIMEOUT_MS), TOPIC_ARRAY, int32(len(partitions))]
    parts += [int32(partition) + sized(batch) for partition in partitions]
    response = exchange(connection, PRODUCE, b"".join(parts))
    if response.read(len(TOPIC_ARRAY)) != TOPIC_ARRAY or response.integer() != len(partitions):
        raise BenchError("a Produce response does not list the partitions of its request")
    for _ in partitions:
        response.check_error(f"Produce to partition {response.integer()}")
        response.read(16)  # base_offset and log_append_time_ms


def exchange(connection: socket.socket, api: tuple[int, int], body: bytes) -> Response:
    connection.sendall(sized(struct.pack(">hhih", *api, 0, NULL) + body))
    with connection.makefile("rb") as stream:
        response = Response(stream.read(Response(stream.read(4)).integer()))
    response.integer()  # correlation_id
    return response


def record_batch(values: Sequence[bytes], is_compressed: bool = False) -> bytes:
    """Has no producer id, so that it can be sent any number of times."""
    records = b"".join(record(offset_delta, value) for offset_delta, value in enumerate(values))
    timestamps = struct.pack(">q", time.time_ns() // 1_000_000) * 2
    producer = struct.pack(">qhi", NULL, NULL, NULL)
    checked = struct.pack(">hi", GZIP if is_compressed else 0, len(values) - 1) + timestamps + producer
    checked += int32(len(values)) + (gzip.compress(records) if is_compressed else records)
    return bytes(8) + sized(struct.pack(">ibI", NULL, MAGIC, crc32c(checked)) + checked)


def record(offset_delta: int, value: bytes) -> bytes:
    """Without attributes, timestamp delta, key or headers."""
    fields = b"".join(map(varint, (0, 0, offset_delta, NULL, len(value)))) + value + varint(0)
    return varint(len(fields)) + fields


def varint(value: int) -> bytes:
    zigzag = 2 * value if value >= 0 else -2 * value - 1
    *leading, last = (zigzag >> shift & 0x7F for shift in range(0, zigzag.bit_length() or 1, 7))
    return bytes([*(group | 0x80 for group in leading), last])


def crc32c(data: bytes) -> int:
    remainder = mask = (1 << 32) - 1
    for bit in (byte >> shift for byte in data for shift in range(8)):
        remainder = (remainder >> 1) ^ ((remainder ^ bit) & 1) * CASTAGNOLI_REVERSED
    return remainder ^ mask


def sized(data: bytes) -> bytes:
    return int32(len(data)) + data


def int32(value: int) -> bytes:
    return struct.pack(">i", value)
