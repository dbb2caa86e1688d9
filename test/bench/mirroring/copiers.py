"""The two ways to copy a topic."""

import http.client
import itertools
import json
import os
import subprocess
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple, Protocol

from harness import BenchError, build, machine
from harness.cluster import TIMEOUT_SECONDS
from harness.load import Topic
from harness.systems import JVM_OPTIONS, java_binary
from mirroring.testbed import Testbed, servers


class Job(NamedTuple):
    source: str
    topic: Topic
    codec: str
    # The link's `--connections`, and MirrorMaker's `tasks.max`.
    connections: int = 4
    tasks: int = 2


class Copier(Protocol):
    name: str

    def copying(self, job: Job) -> AbstractContextManager[Topic]:
        """Starts a new copy, and deletes it afterwards."""

    def cpu_seconds(self) -> float:
        """What it has used outside the destination's brokers."""


class Link:
    name = "Mirror link"

    def __init__(self, bed: Testbed) -> None:
        self.bed = bed

    def run(self, *arguments: object) -> None:
        self.bed.cli(self.bed.destination, "mirror", *arguments)

    def create(self, job: Job) -> None:
        settings = ["--connections", job.connections, "--replication-factor", self.bed.options.nodes]
        self.run("create", job.topic.name, "--source-bootstrap", job.source, "--topics", job.topic.name, *settings)

    @contextmanager
    def copying(self, job: Job) -> Iterator[Topic]:
        self.create(job)
        try:
            yield job.topic
        finally:
            self.run("remove", job.topic.name, "--delete-topics", "--yes")

    def cpu_seconds(self) -> float:
        return 0


class MirrorMaker:
    """MirrorSourceConnector in one standalone worker, which stays warm from copy to copy."""

    name = "MirrorMaker 2"

    def __init__(self, bed: Testbed, jars: str) -> None:
        self.bed, self.port, self.numbers = bed, machine.free_port(bed.options.port), itertools.count()
        directory, converter = bed.source.directory, "org.apache.kafka.connect.converters.ByteArrayConverter"
        settings = {
            "bootstrap.servers": servers(bed.destination),
            "listeners": f"http://127.0.0.1:{self.port}",
            "offset.storage.file.filename": directory / "connect.offsets",
            "plugin.discovery": "service_load",
            **{f"{part}.converter": converter for part in ("key", "value", "header")},
        }
        config = directory / "connect.properties"
        config.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        # Connect's default heap. The compiler's threads must stay, so that their CPU time can be subtracted.
        options = [*JVM_OPTIONS.split(), "-Xmx2G", "-XX:+AlwaysPreTouch", "-XX:-UseDynamicNumberOfCompilerThreads"]
        command = [java_binary(), *options, "-cp", jars, "org.apache.kafka.connect.cli.ConnectStandalone", str(config)]
        with (directory / "connect.log").open("wb") as output:
            self.process = bed.stack.enter_context(subprocess.Popen(command, stdout=output, stderr=output))
        bed.stack.callback(self.process.kill)
        self.wait_until_ready()

    def wait_until_ready(self) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while self.process.poll() is None and time.monotonic() < deadline:
            with suppress(BenchError, ConnectionError):
                self.request("GET", "/health")
                return
            time.sleep(0.5)
        raise BenchError("Kafka Connect did not start; use --keep to see connect.log")

    @contextmanager
    def copying(self, job: Job) -> Iterator[Topic]:
        alias, bed = f"copy{next(self.numbers)}", self.bed
        config = {
            "connector.class": "org.apache.kafka.connect.mirror.MirrorSourceConnector",
            "source.cluster.alias": alias,
            "source.cluster.bootstrap.servers": job.source,
            "target.cluster.bootstrap.servers": servers(bed.destination),
            "topics": job.topic.name,
            "tasks.max": job.tasks,
            "replication.factor": bed.options.nodes,
            "offset-syncs.topic.replication.factor": 1,
            "sync.topic.acls.enabled": "false",
            # The defaults, 16 KiB and 64 KiB, would make it look worse than a tuned deployment.
            "producer.override.batch.size": 256 << 10,
            "source.consumer.receive.buffer.bytes": -1,
            "producer.override.compression.type": job.codec,
        }
        self.request("PUT", f"/connectors/{alias}/config", json.dumps({name: str(it) for name, it in config.items()}))
        copy = Topic(f"{alias}.{job.topic.name}", job.topic.partitions)
        try:
            yield copy
        finally:
            self.request("DELETE", f"/connectors/{alias}")
        bed.cli(bed.destination, "topic", "delete", copy.name)

    def request(self, method: str, path: str, body: str | None = None) -> None:
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_SECONDS)) as connection:
            connection.request(method, path, body, {"Content-Type": "application/json"})
            response = connection.getresponse()
            if response.status >= 300:
                raise BenchError(f"Kafka Connect refused {method} {path}: {response.read().decode()}")

    def cpu_seconds(self) -> float:
        """Without the JIT compiler, which a worker that has run for hours no longer needs."""
        compiling = 0.0
        for thread in Path(f"/proc/{self.process.pid}/task").iterdir():
            with suppress(FileNotFoundError, ProcessLookupError):
                if "CompilerThre" in (thread / "comm").read_text():
                    user, system = (thread / "stat").read_text().rpartition(")")[2].split()[11:13]
                    compiling += (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")
        return machine.cpu_seconds(self.process.pid) - compiling


def classpath() -> str:
    artifacts = [f"org.apache.kafka:connect-{name}:{build.KAFKA_VERSION}" for name in ("mirror", "mirror-client")]
    jars = build.install_jars(f"mirror-maker-{build.KAFKA_VERSION}", artifacts, "-DexcludeTransitive")
    return f"{build.kafka_classpath('')}:{jars}/*"
