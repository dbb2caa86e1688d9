"""Cases in which an application starts on Kafka and continues on Vltava. Only its addresses change."""

import json
import os
import random
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from harness import build, log, output_of

import jars
from clients import TIMEOUT_SECONDS, Site, eventually, send
from clusters import JVM_OPTIONS, Testbed, kafka_java
from link import Link

HERE = Path(__file__).parent


def compile_java(bed: Testbed, name: str) -> None:
    classpath = f"{build.kafka_classpath('')}:{jars.streams()}/*"
    compiler = ["javac", "-Xlint:all,-path,-classfile", "-Werror", "-proc:none", "-cp", classpath]
    output_of(*compiler, "-d", bed.directory, HERE / f"{name}.java")


def streams(bed: Testbed) -> None:
    compile_java(bed, "WordCount")
    source, destination = bed.kafka(), bed.vltava()
    link, generator, words = Link(source, destination), random.Random(1), Counter[bytes]()

    def write_words(site: Site) -> None:
        values = [b"word-%d" % generator.randrange(50) for _ in range(1000)]
        site.write("words", values)
        words.update(values)

    def check_counts(site: Site) -> None:
        eventually("every word is counted", lambda: len(site.values("counts")) >= words.total())
        expected = [b"%s=%d" % (word, count + 1) for word in sorted(words) for count in range(words[word])]
        assert sorted(site.values("counts"), key=lambda it: it.split(b"=")[0]) == expected
        log(f"  {words.total()} exact counts")

    source.create("words")
    source.create("counts")
    link.create("--replication-factor", 3)
    with streams_application(bed, "WordCount", source, "state"):
        for _ in range(3):
            write_words(source)
            check_counts(source)
        link.catch_up("words", "counts")
        refusal = link.run("promote", succeeds=False)
        assert "word-count" in refusal, refusal
        # It stops with work in progress.
        write_words(source)
    write_words(source)
    eventually("the group is empty", lambda: not has_members(source, "word-count"))
    link.run("promote")
    kill(source)
    # First with its RocksDB files and their changelog offsets, then with state restored from the changelog.
    for state in ("state", "empty-state"):
        with streams_application(bed, "WordCount", destination, state):
            write_words(destination)
            check_counts(destination)
    check_counts(destination)


@contextmanager
def streams_application(bed: Testbed, name: str, site: Site, state: str) -> Iterator[None]:
    command = [*kafka_java(bed.directory, jars.streams() / "*"), name, site.servers, str(bed.directory / state)]
    with (
        (bed.directory / "streams.log").open("ab") as output,
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output) as process,
    ):
        try:
            yield
            process.communicate(timeout=TIMEOUT_SECONDS)
            assert process.returncode == 0
        finally:
            process.kill()


def has_members(site: Site, group: str) -> bool:
    return bool(site.admin.describe_consumer_groups([group])[group].result().members)


def spark(bed: Testbed) -> None:
    # It is too large to install for the other cases.
    output_of(sys.executable, "-m", "pip", "install", "--quiet", "--requirement", HERE / "requirements-spark.txt")
    source, destination = bed.kafka(), bed.vltava()
    source.create("clicks")
    # With a deleted prefix, aborts and markers, a copy that renumbers its records would not fit the checkpoint.
    source.write("clicks", [b"deleted"] * 300)
    source.delete_records("clicks", source.ends("clicks"))
    write_clicks(source, range(1000))
    assert len(run_spark(bed, source)) == 1000
    # A job that ignored its checkpoint would repeat the first thousand, or skip the second.
    link = Link(source, destination)
    link.create("--replication-factor", 3)
    write_clicks(source, range(1000, 2000))
    link.catch_up("clicks")
    link.run("promote")
    kill(source)
    write_clicks(destination, range(2000, 3000))
    rows = run_spark(bed, destination)
    assert sorted(int(value) for _, value in rows) == list(range(3000))
    assert rows == [(at, record.value) for at, record in destination.read("clicks").items()]
    log(f"  {len(rows)} rows, each once")


def write_clicks(site: Site, numbers: range) -> None:
    producer = site.transactional_producer("clicks")
    producer.begin_transaction()
    send(producer, "clicks", [b"aborted"] * 30)
    producer.abort_transaction(TIMEOUT_SECONDS)
    producer.begin_transaction()
    send(producer, "clicks", numbered(numbers))
    producer.commit_transaction(TIMEOUT_SECONDS)
    eventually("the markers are written", lambda: len(site.read("clicks")) == numbers.stop)


def run_spark(bed: Testbed, site: Site) -> list[tuple[tuple[int, int], bytes]]:
    """Returns the rows of all runs so far."""
    command = ["spark-submit", "--master", "local[1]", "--conf", "spark.ui.enabled=false"]
    command += ["--driver-class-path", f"{jars.spark_connector()}/*", "--driver-java-options", " ".join(JVM_OPTIONS)]
    command += [str(HERE / "spark_job.py"), site.servers, str(bed.directory)]
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    variables = {**os.environ, "PATH": path, "SPARK_LOCAL_IP": "127.0.0.1", "SPARK_LOCAL_HOSTNAME": "localhost"}
    with (bed.directory / "spark.log").open("ab") as output:
        subprocess.run(command, cwd=bed.directory, env=variables, stdout=output, stderr=output, timeout=600, check=True)
    rows = [json.loads(line) for file in bed.directory.glob("rows/*.json") for line in file.read_text().splitlines()]
    return sorted(((row["partition"], row["offset"]), row["value"].encode()) for row in rows)


def avro(bed: Testbed) -> None:
    source, registry, destination = bed.kafka(), bed.vltava(size=1), bed.vltava()
    context, written = SerializationContext("orders", MessageField.VALUE), list[object]()

    def write_orders(site: Site, client: SchemaRegistryClient, version: int) -> None:
        extras = [f"extra{number}" for number in range(1, version)]
        fields = [{"name": "price", "type": "Price"}, *({"name": it, "type": "int", "default": 0} for it in extras)]
        schema = record_schema("Order", fields, [SchemaReference("Price", "price", 1)])
        orders = [{"price": {"cents": len(written) + it}, **dict.fromkeys(extras, it)} for it in range(100)]
        serialize = AvroSerializer(client, schema)
        site.write("orders", [serialize(order, context) for order in orders])
        written.extend(orders)

    old = SchemaRegistryClient({"url": registry_url(registry)})
    # It leaves a hole among the ids, which registering the schemas again would close.
    old.register_schema("removed", record_schema("Removed", [], []))
    old.delete_subject("removed")
    old.delete_subject("removed", permanent=True)
    old.register_schema("price", record_schema("Price", [{"name": "cents", "type": "int"}], []))
    source.create("orders")
    write_orders(source, old, version=1)
    write_orders(source, old, version=2)
    old.delete_version("orders-value", 1)
    link = Link(source, destination)
    link.create("--replication-factor", 3, "--source-registry", registry_url(registry))
    link.catch_up("orders")
    write_orders(source, old, version=3)
    link.run("promote")
    kill(source)
    kill(registry)
    for version in (3, 4):
        write_orders(destination, SchemaRegistryClient({"url": registry_url(destination)}), version)
    values = destination.values("orders")
    deserialize = AvroDeserializer(SchemaRegistryClient({"url": registry_url(destination)}))
    assert sorted((deserialize(value, context) for value in values), key=lambda it: it["price"]["cents"]) == written
    ids = sorted({int.from_bytes(value[1:5], "big") for value in values})
    assert len(ids) == 4, ids
    log(f"  decoded {len(values)} records with the schema ids {ids}")


def record_schema(name: str, fields: object, references: list[SchemaReference]) -> Schema:
    return Schema(json.dumps({"type": "record", "name": name, "fields": fields}), "AVRO", references)


def registry_url(site: Site) -> str:
    return f"http://127.0.0.1:{site.cluster.nodes[0].http_port}"


def failover(bed: Testbed) -> None:
    """The input is mirrored and its output lags, so copying the group's latest offsets would skip work."""
    source, destination = bed.kafka(), bed.vltava()
    source.create("jobs")
    source.create("results")
    link = Link(source, destination)
    link.create("--replication-factor", 3)
    source.write("jobs", numbered(range(300)))
    process_jobs(source)
    link.wait_for_group("workers", "jobs")
    source.write("jobs", numbered(range(300, 3000)))
    link.catch_up("jobs")
    link.run("alter", "--rate", 20_000)
    process_jobs(source)
    # Several rounds, in which the link sees the group's new offsets and must hold them back.
    time.sleep(15)
    source.write("jobs", numbered(range(3000, 3300)))
    kill(source)
    plan = link.run("failover", "--dry-run")
    assert "results" in plan, plan
    link.run("failover", "--yes")
    jobs, mirrored = set(destination.values("jobs")), finished_jobs(destination)
    assert jobs >= set(numbered(range(3000)))
    assert 300 < len(mirrored) < 3000, f"the mirror should lag, but has {len(mirrored)} results"
    process_jobs(destination)
    results = finished_jobs(destination)
    assert set(results) == jobs, f"{len(jobs - set(results))} jobs were skipped"
    assert all(results[job] == 1 for job in numbered(range(300))), "work before the safe point was repeated"
    log(f"  {len(jobs)} jobs and {len(mirrored)} results were mirrored; {results.total() - len(jobs)} jobs ran twice")


def process_jobs(site: Site) -> None:
    """At least once: commits a job after its result is acknowledged."""
    producer, ends = site.producer({"batch.size": 16_384}), site.ends("jobs")
    positions, deadline = site.committed("workers", "jobs"), time.monotonic() + TIMEOUT_SECONDS
    with site.consumer("workers") as consumer:
        consumer.subscribe(["jobs"])
        while positions != ends:
            assert time.monotonic() < deadline, f"the workers are at {positions} of {ends}"
            if jobs := consumer.consume(100, 0.5):
                assert not any(job.error() for job in jobs)
                send(producer, "results", [job.value().ljust(5000) for job in jobs])
                consumer.commit(asynchronous=False)
                positions |= {job.partition(): job.offset() + 1 for job in jobs}


def finished_jobs(site: Site) -> Counter[bytes]:
    return Counter(value.rstrip() for value in site.values("results"))


def numbered(numbers: range) -> list[bytes]:
    return [b"%d" % number for number in numbers]


def kill(site: Site) -> None:
    for node in site.cluster.nodes:
        site.cluster.kill(node)
