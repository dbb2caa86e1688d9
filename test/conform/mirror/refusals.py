"""Cases in which a promotion would give a wrong result, or safe points cannot advance."""

import struct

from harness import output_of

from applications import compile_java
from clients import TIMEOUT_SECONDS, eventually
from clusters import KraftKafka, Testbed, kafka_java, kafka_settings
from link import Link

CRC_POSITION, LENGTH_END = 17, 12


def acknowledged_jobs(bed: Testbed) -> None:
    names = ("num.partitions", "replication.factor", "min.isr")
    single = {f"share.coordinator.state.topic.{name}": 1 for name in names}
    source = bed.site(KraftKafka(None), 1, {**kafka_settings(1), **single})
    source.create("jobs")
    producer = source.producer({"linger.ms": 500})
    for _ in range(101):
        producer.produce("jobs", b"job", partition=0)
    assert producer.flush(TIMEOUT_SECONDS) == 0
    source.cli("config", "alter", "--group", "workers", "share.auto.offset.reset=earliest")
    compile_java(bed, "ShareWorker")
    output_of(*kafka_java(bed.directory), "ShareWorker", source.servers)
    link = Link(source, bed.vltava(1))
    link.create()
    link.catch_up("jobs")
    refusal = link.run("promote", succeeds=False)
    assert "offset 0 of jobs-0, so 100 records" in refusal, refusal
    assert "100 records" in link.run("promote", "--allow-redelivery")


def changed_record(bed: Testbed) -> None:
    """The offsets, the leader epochs and the last batch stay equal."""
    source = bed.kafka()
    source.create("rivers")
    for name in (b"Elbe", b"Odra"):
        source.write("rivers", [name])
    link = Link(source, bed.vltava(1))
    link.create()
    link.catch_up("rivers")
    source.cluster.stop()
    path = source.cluster.directory / f"node1/data/rivers-0/{0:020}.log"
    segment = bytearray(path.read_bytes().replace(b"Elbe", b"Labe"))
    end = LENGTH_END + struct.unpack_from(">i", segment, LENGTH_END - 4)[0]
    struct.pack_into(">I", segment, CRC_POSITION, crc32c(bytes(segment[CRC_POSITION + 4 : end])))
    path.write_bytes(segment)
    source.cluster.start()
    eventually("the source is back", lambda: source.ends("rivers"))
    refusal = link.run("promote", succeeds=False)
    assert "rivers-0 differs: the records at offset 0 differ in their value" in refusal, refusal


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def long_transaction(bed: Testbed) -> None:
    source = bed.kafka()
    source.create("payments")
    producer = source.transactional_producer("stuck", {"transaction.timeout.ms": 900_000})
    producer.begin_transaction()
    producer.produce("payments", b"open", partition=0)
    assert producer.flush(TIMEOUT_SECONDS) == 0
    link = Link(source, bed.vltava(1))
    link.create()
    reason = "safe points do not advance: payments-0: the transaction at offset 0 is open"
    link.wait_until("the link reports the stall", lambda: reason in link.run("describe"))
    assert reason in link.destination.cli("doctor", succeeds=False)
    producer.commit_transaction(TIMEOUT_SECONDS)
    link.wait_until("the link recovers", lambda: "problem" not in link.run("describe"))
