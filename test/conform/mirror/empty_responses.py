"""Cases in which Kafka returns no records below its high watermark: because it is slow, or because it has none."""

from pathlib import Path

from harness import build, log, output_of

from clients import TIMEOUT_SECONDS, Records, Site, eventually
from clusters import KraftKafka, Testbed, kafka_settings
from copies import assert_same
from link import Link

# A refused promotion names the first partition in alphabetical order.
TABLE, TIERED = "accounts", "history"
KEYS = 4000
WITHHELD = "the source returns no records"


def slow_remote_reads(bed: Testbed) -> None:
    """Remote reads use up each response and then time out, so that the local partitions get nothing either."""
    slow = bed.directory / "slow"
    source = tiered_kafka(bed, slow)
    write_history(source)
    table = write_table(source)
    slow.write_text("1000")
    link = Link(source, bed.vltava(1))
    destination = link.destination
    link.create("--rate", "10M", "--connections", 1)

    def is_reported() -> bool:
        lines = link.run("describe", "--partitions").splitlines()
        return any(TABLE in line and WITHHELD in line for line in lines)

    link.wait_until(f"the link names {TABLE}", lambda: is_reported() or destination.ends(TABLE) == source.ends(TABLE))
    assert is_reported(), f"the copy has reached the end with {len(destination.read(TABLE))} of {KEYS} keys"
    refusal = link.run("promote", succeeds=False)
    assert TABLE in refusal and WITHHELD in refusal, refusal
    health = destination.cli("doctor", succeeds=False)
    assert f"{TABLE}-0: {WITHHELD}" in health, health
    slow.write_text("0")
    link.catch_up(TABLE, TIERED)
    promote(link, table)
    assert_same(TIERED, source.read(TIERED), destination.read(TIERED))


def write_history(source: Site) -> None:
    source.create(TIERED, {"remote.storage.enable": "true", "local.retention.ms": "1", "segment.bytes": str(1 << 20)})
    source.write(TIERED, [b"." * 1000] * 4500)
    first_segments = f"node1/data/{TIERED}-*/{0:020}.log"
    eventually("the first segments are only remote", lambda: not list(source.cluster.directory.glob(first_segments)))


def tiered_kafka(bed: Testbed, slow: Path) -> Site:
    slow.write_text("0")
    classes = bed.directory / "classes"
    compiler = ["javac", "-Xlint:all,-path,-classfile", "-Werror", "-proc:none", "-cp", build.kafka_classpath("")]
    output_of(*compiler, "-d", classes, Path(__file__).parent / "SlowStorage.java")
    settings = {
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.manager.class.name": "SlowStorage",
        "remote.log.storage.manager.class.path": classes,
        "rsm.config.slow.file": slow,
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
        "rlmm.config.remote.log.metadata.topic.replication.factor": 1,
        "rlmm.config.remote.log.metadata.topic.min.isr": 1,
        "remote.log.manager.task.interval.ms": 500,
        "log.initial.task.delay.ms": 500,
        "log.retention.check.interval.ms": 500,
    }
    return bed.site(KraftKafka(None), 1, {**kafka_settings(1), **settings})


def cleaned_tail(bed: Testbed) -> None:
    copy_cleaned_tail(bed, bed.kafka())


def cleaned_tail_of_kafka_2_8(bed: Testbed) -> None:
    copy_cleaned_tail(bed, bed.old_kafka("2.8.2"))


def copy_cleaned_tail(bed: Testbed, source: Site) -> None:
    table = write_table(source)
    ends = {index: end + 100 for index, end in source.ends(TABLE).items()}
    source.cluster.stop()
    # What the cleaner leaves if it removes the last 100 records before an empty active segment.
    for index, end in ends.items():
        (source.cluster.directory / f"node1/data/{TABLE}-{index}/{end:020}.log").touch()
    source.cluster.start()
    eventually("the logs end after their last batches", lambda: source.ends(TABLE) == ends)
    link = Link(source, bed.vltava(1))
    link.create()
    link.catch_up(TABLE)
    promote(link, table)


def write_table(source: Site) -> Records:
    source.create(TABLE, {"cleanup.policy": "compact"})
    producer = source.producer({"batch.size": 50_000})
    for key in range(KEYS):
        producer.produce(TABLE, b"." * 1000, b"%d" % key, partition=key % 3)
    assert producer.flush(TIMEOUT_SECONDS) == 0, f"writing to {TABLE} timed out"
    table = source.read(TABLE)
    assert len(table) == KEYS
    return table


def promote(link: Link, table: Records) -> None:
    link.run("verify")
    link.run("promote")
    assert link.destination.ends(TABLE) == link.source.ends(TABLE)
    assert_same(TABLE, table, link.destination.read(TABLE))
    log(f"  {TABLE}: the same {len(table)} keys")
