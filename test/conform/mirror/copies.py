"""Cases that compare the copy with its source, record by record."""

import re
import secrets
import time

from confluent_kafka import TopicPartition, admin
from harness import log, machine, output_of

import load
from clients import TIMEOUT_SECONDS, Records, Site, eventually, finish, send
from clusters import Testbed
from link import Link

COMPACTED = {"cleanup.policy": "compact", "segment.ms": "3000", "min.cleanable.dirty.ratio": "0.01"}
# Compacted only before the link exists, so that both sides must have the same gaps.
THINNED = "app.thinned"
# Compacted all the time, by each side at its own pace.
TABLE = "app.table"
EVENTS, TRIMMED, LATE = "app.events", "app.trimmed", "app.late"
LOADED = {
    EVENTS: {},
    TRIMMED: {"message.timestamp.type": "LogAppendTime"},
    THINNED: {**COMPACTED, "delete.retention.ms": "1000"},
    TABLE: COMPACTED,
}
LIVE = [EVENTS, TRIMMED, TABLE]
GROUP = "app.readers"


def from_secured_kafka_4(bed: Testbed) -> None:
    certificates, password = bed.directory / "tls", secrets.token_hex(16)
    output_of(bed.options.broker, "secure", "--host", "127.0.0.1", "--to", certificates)
    source = bed.kafka(3, certificates)
    scram = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_512, 4096)
    user = admin.UserScramCredentialUpsertion("mirror", scram, password.encode())
    finish(source.admin.alter_user_scram_credentials([user]))
    (bed.directory / "secured.properties").write_text(
        f"bootstrap.servers={','.join(f'127.0.0.1:{node.http_port}' for node in source.cluster.nodes)}\n"
        "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n"
        "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required "
        f'username="mirror" password="{password}";\n'
        f"ssl.truststore.type=PEM\nssl.truststore.location={certificates}/authority.pem\n"
    )
    allow(source, "TOPIC", "DESCRIBE_CONFIGS")
    allow(source, "GROUP", "DESCRIBE")
    describe = allow(source, "TOPIC", "DESCRIBE")
    source.create("private")
    write_history(source)
    link = Link(source, bed.vltava(), "secured")
    refusal = link.create("--dry-run", succeeds=False)
    assert EVENTS in refusal and "Read" in refusal, refusal
    # Read implies Describe.
    allow(source, "TOPIC", "READ")
    finish(source.admin.delete_acls([describe]))
    time.sleep(3)
    mirror_under_load(link, has_kills=True)
    assert not link.destination.partitions("private")
    for path in machine.files(link.destination.cluster.directory):
        assert not path.is_file() or password.encode() not in path.read_bytes(), f"{path} has the password"


def allow(source: Site, resource: str, operation: str) -> admin.AclBindingFilter:
    acl = (resource, "app.", "PREFIXED", "User:mirror", "*", operation, "ALLOW")
    finish(source.admin.create_acls([admin.AclBinding(*acl)]))
    return admin.AclBindingFilter(*acl)


def from_kafka_2_8(bed: Testbed) -> None:
    source = bed.old_kafka("2.8.2", size=2)
    write_history(source)
    mirror_under_load(Link(source, bed.vltava()), has_kills=True)


def from_kafka_2_2(bed: Testbed) -> None:
    source = bed.old_kafka("2.2.1")
    write_history(source)
    mirror_under_load(Link(source, bed.vltava()), has_kills=False)


def old_format(bed: Testbed) -> None:
    source = bed.old_kafka("2.8.2")
    source.create("current")
    source.write("current", [b"new"] * 30)
    link = Link(source, bed.vltava())
    source.create("legacy", {"message.format.version": "0.10.2"})
    source.write("legacy", [b"old"] * 30, {"enable.idempotence": False})
    assert source.values("legacy") == [b"old"] * 30

    def check_refusals() -> None:
        consumed = source.cli("consume", "legacy", "--from-beginning", "--exit-at-end", succeeds=False)
        for output in (consumed, link.create("--dry-run", succeeds=False)):
            assert "legacy" in output and re.search("format (v0 or )?v1", output) and "corrupt" not in output, output

    check_refusals()
    # The old records stay after an upgrade of the topic, whose settings then no longer reveal them.
    replace_configs(source, "legacy", {"message.format.version": "2.8"})
    check_refusals()
    link.create("--exclude-topics", "legacy")
    source.create("later", {"message.format.version": "0.10.2"})
    source.write("later", [b"old"] * 30, {"enable.idempotence": False, "compression.type": "gzip"})
    link.wait_until("the link names the format", lambda: "format v1" in link.run("describe", "--partitions"))
    source.write("current", [b"newer"] * 30)
    link.catch_up("current")
    assert link.destination.read("current") == source.read("current")
    assert not link.destination.read("later")


def replace_configs(source: Site, topic: str, configs: dict[str, str]) -> None:
    # Kafka 2.2 has no IncrementalAlterConfigs.
    finish(source.admin.alter_configs([admin.ConfigResource("TOPIC", topic, configs)]))


def write_history(source: Site) -> None:
    for topic, configs in LOADED.items():
        source.create(topic, configs)
    # The log starts inside its first batch.
    source.write(TRIMMED, [b"first"] * 60, {"compression.type": "lz4", "linger.ms": 1000})
    source.delete_records(TRIMMED, {0: 7, 1: 20})
    with load.running(source, list(LOADED)):
        eventually("the source has a history", lambda: sum(source.ends(THINNED).values()) > 2000)
        eventually("the source compacts", lambda: is_compacted(source, THINNED))
    replace_configs(source, THINNED, {"cleanup.policy": "compact", "min.compaction.lag.ms": "86400000"})
    # This start lies among open transactions.
    source.delete_records(TRIMMED, {2: source.ends(TRIMMED)[2] // 2})


def is_compacted(site: Site, topic: str) -> bool:
    """Markers alone take less than a fifth of the offsets."""
    return sum(site.ends(topic).values()) > 2 * len(site.read(topic, "read_uncommitted"))


def mirror_under_load(link: Link, has_kills: bool) -> None:
    source, destination = link.source, link.destination
    # Replicas compact independently, so only the leader that was copied has the same gaps.
    thinned_leaders = {index: it.leader for index, it in source.partitions(THINNED).items()}
    link.create("--dry-run")
    assert not destination.partitions(EVENTS)
    link.create("--replication-factor", 3)
    link.catch_up(*LOADED)
    assert thinned_leaders == {index: it.leader for index, it in source.partitions(THINNED).items()}
    compare(link, THINNED)
    for victims in ([source], [destination], [source, destination]) if has_kills else ():
        kill_leaders(link, victims)
    with load.running(source, LIVE):
        # Meanwhile the source compacts the last copied batch, and records that are not copied yet.
        link.run("pause")
        time.sleep(10)
        link.run("resume")
        change_topics(link)
    producer = source.transactional_producer("unfinished", {"transaction.timeout.ms": 900_000})
    producer.begin_transaction()
    send(producer, EVENTS, [b"undecided"] * 3)
    source.write(EVENTS, [b"behind an open transaction"] * 3)
    link.catch_up(*LOADED, LATE)
    compare(link, EVENTS)
    refusal = link.run("promote", succeeds=False)
    assert "open transaction" in refusal, refusal
    producer.abort_transaction(TIMEOUT_SECONDS)
    eventually("the transaction ends", lambda: source.values(EVENTS).count(b"behind an open transaction") == 3)
    link.catch_up(EVENTS)
    link.run("verify")
    promote(link)


def kill_leaders(link: Link, victims: list[Site]) -> None:
    with load.running(link.source, LIVE):
        wait_for_progress(link)
        leaders = {site: site.partitions(EVENTS)[0].leader for site in victims}
        for site, leader in leaders.items():
            log(f"  kill -9 of broker {leader} in the {'source' if site is link.source else 'destination'}")
            site.cluster.kill(site.cluster.nodes[leader - 1])
        for site, leader in leaders.items():
            wait_for_successor(site, leader)
        wait_for_progress(link)
    # On a small machine, Kafka takes minutes to start beside the load.
    for site in victims:
        site.cluster.start()
        eventually("the killed broker is in sync", site.is_whole)


def wait_for_successor(site: Site, leader: int) -> None:
    eventually("another broker leads", lambda: site.partitions(EVENTS)[0].leader not in (leader, -1))
    eventually("all leaders respond", lambda: site.ends(EVENTS))


def wait_for_progress(link: Link) -> None:
    end = link.source.ends(EVENTS)[0]
    link.wait_until("new records are copied", lambda: link.destination.ends(EVENTS).get(0, 0) > end + 100)


def change_topics(link: Link) -> None:
    """Adds a topic, a partition and a group, and deletes records that are already copied."""
    source, destination = link.source, link.destination
    source.create(LATE)
    source.write(LATE, [b"late"] * 30)
    finish(source.admin.create_partitions([admin.NewPartitions(EVENTS, 4)]))
    starts = source.ends(TRIMMED)
    link.catch_up(TRIMMED)
    source.delete_records(TRIMMED, {index: start - 50 for index, start in starts.items()})
    with source.consumer(GROUP) as consumer:
        consumer.commit(offsets=[TopicPartition(TRIMMED, *it) for it in starts.items()], asynchronous=False)
    link.wait_for_group(GROUP, TRIMMED)
    link.wait_until("the log starts follow", lambda: destination.starts(TRIMMED) == source.starts(TRIMMED))


def promote(link: Link) -> None:
    source, destination = link.source, link.destination
    link.run("promote")
    for topic in (EVENTS, TRIMMED, LATE):
        compare(link, topic)
    compare_compacted(link, TABLE)
    assert destination.committed(GROUP, TRIMMED) == source.committed(GROUP, TRIMMED)
    copied, ends = destination.read(EVENTS), source.ends(EVENTS)
    assert len(destination.read(EVENTS, "read_uncommitted")) > len(copied) + 3, "the load aborted nothing"
    # Both clusters issue producer ids from zero.
    for codec in load.TRANSACTIONAL_CODECS:
        producer = destination.transactional_producer(f"load-{codec}")
        producer.begin_transaction()
        send(producer, EVENTS, [b"promoted"] * 3)
        producer.commit_transaction(TIMEOUT_SECONDS)
    eventually("the new records are readable", lambda: destination.values(EVENTS).count(b"promoted") == 9)
    records = destination.read(EVENTS)
    assert all(records[index, ends[index]].value == b"promoted" for index in range(3))
    assert_same(EVENTS, copied, {at: it for at, it in records.items() if it.value != b"promoted"})
    destination.cluster.check_running()


def compare(link: Link, topic: str) -> None:
    source, destination = link.source, link.destination
    assert destination.ends(topic) == source.ends(topic), f"{topic} has other end offsets"
    assert destination.starts(topic) == source.starts(topic), f"{topic} has other start offsets"
    for isolation in ("read_committed", "read_uncommitted"):
        records = source.read(topic, isolation)
        assert_same(f"{topic}, {isolation}", records, destination.read(topic, isolation))
        log(f"  {topic}, {isolation}: the same {len(records)} records")


def compare_compacted(link: Link, topic: str) -> None:
    """Either side may lack superseded and aborted records, but not the last committed one of a key."""
    source, destination = link.source, link.destination
    assert is_compacted(source, topic) and destination.ends(topic) == source.ends(topic)
    latest = latest_by_key(source.read(topic))
    assert_same(topic, latest, latest_by_key(destination.read(topic)))
    for isolation in ("read_committed", "read_uncommitted"):
        original, copy = source.read(topic, isolation), destination.read(topic, isolation)
        shared = original.keys() & copy.keys() | latest.keys()
        assert_same(topic, {at: original[at] for at in shared}, {at: copy[at] for at in shared})
        log(f"  {topic}, {isolation}: the same {len(shared)} of {len(original)} and {len(copy)} remaining records")


def latest_by_key(records: Records) -> Records:
    return dict({record.key: (at, record) for at, record in records.items()}.values())


def assert_same(title: str, original: Records, copy: Records) -> None:
    assert original, f"{title}: the source has no records"
    for at in sorted(original.keys() | copy.keys()):
        assert original.get(at) == copy.get(at), f"{title} at {at}: {original.get(at)} became {copy.get(at)}"
