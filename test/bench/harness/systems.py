"""How to configure and launch a node of each system under test."""

import os
import uuid
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from harness import BENCH, build, output_of

BASELINE = "baseline"
CLUSTER_ID = "QmVuY2hCZW5jaEJlbmNoMQ"
# Further nodes are only brokers.
VOTERS_MAX = 5
# The defaults of kafka-server-start.sh.
JVM_OPTIONS = (
    "-Xmx1G -Xms1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 "
    "-XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15 -Djava.awt.headless=true"
)


@dataclass(frozen=True)
class Node:
    id: int
    directory: Path
    protocol: str
    port: int
    controller_port: int
    http_port: int

    @property
    def listener(self) -> str:
        return f"{self.protocol}://127.0.0.1:{self.port}"

    def write_config(self, settings: Mapping[str, object]) -> str:
        settings = {
            "node.id": self.id,
            "log.dirs": self.directory / "data",
            "listeners": self.listener,
            "advertised.listeners": self.listener,
            "inter.broker.listener.name": self.protocol,
            **settings,
        }
        self.directory.mkdir()
        path = self.directory / "server.properties"
        path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        return str(path)


class System(Protocol):
    name: str

    def configure(self, node: Node, nodes: list[Node], settings: Mapping[str, object]) -> list[str]:
        """Prepares the node's directory and returns the command that runs it in the foreground."""


class Vltava:
    def __init__(self, name: str, binary: str, zookeeper: str | None = None) -> None:
        self.name, self.binary = name, binary
        self.store = {"zookeeper.connect": f"{zookeeper}/bench-{uuid.uuid4()}"} if zookeeper else None

    def configure(self, node: Node, nodes: list[Node], settings: Mapping[str, object]) -> list[str]:
        store = self.store or quorum_settings(node, nodes)
        config = node.write_config({"vltava.http.listen": f"127.0.0.1:{node.http_port}", **store, **settings})
        return [self.binary, "serve", "--config", config]


class Kafka:
    name = "Kafka"

    def __init__(self, source: str) -> None:
        logging = f"-Dlog4j2.configurationFile={BENCH}/kafka/log4j2.properties"
        self.java = [java_binary(), logging, "-cp", build.kafka_classpath(source)]

    def configure(self, node: Node, nodes: list[Node], settings: Mapping[str, object]) -> list[str]:
        defaults = {"num.recovery.threads.per.data.dir": 1, "offsets.topic.replication.factor": len(nodes)}
        for topic in ("transaction.state.log", "share.coordinator.state.topic"):
            defaults |= {f"{topic}.replication.factor": len(nodes), f"{topic}.min.isr": min(2, len(nodes))}
        extra = dict(line.partition("=")[::2] for line in os.environ.get("BENCH_KAFKA_EXTRA", "").split(";") if line)
        config = node.write_config({**quorum_settings(node, nodes), **defaults, **settings, **extra})
        storage_tool = [*self.java, "-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool"]
        output_of(*storage_tool, "format", "--cluster-id", CLUSTER_ID, "--config", config)
        gc_log = f"-Xlog:gc*:file={node.directory}/gc.log:time,tags"
        return [*self.java, *JVM_OPTIONS.split(), gc_log, "kafka.Kafka", config]


class Floor:
    """Does only the socket and file operations that the `fleet` workload requires."""

    name = "floor"

    def __init__(self, binary: str, partitions: int) -> None:
        self.command = [binary, "floor", "--partitions", str(partitions)]

    def configure(self, node: Node, nodes: list[Node], settings: Mapping[str, object]) -> list[str]:
        node.directory.mkdir()
        brokers = ",".join(f"127.0.0.1:{broker.port}" for broker in nodes)
        command = [*self.command, "--id", node.id, "--brokers", brokers, "--dir", node.directory / "data"]
        if node.protocol == "SSL":
            command += ["--certificate", settings["ssl.keystore.location"], "--ca", settings["ssl.truststore.location"]]
        return [str(word) for word in command]


def java_binary() -> str:
    return os.environ.get("BENCH_JAVA") or "java"


def quorum_settings(node: Node, nodes: list[Node]) -> dict[str, str]:
    voters = nodes[:VOTERS_MAX]
    controller_listener = f",CONTROLLER://127.0.0.1:{node.controller_port}" if node in voters else ""
    return {
        "process.roles": "broker,controller" if node in voters else "broker",
        "controller.quorum.voters": ",".join(f"{voter.id}@127.0.0.1:{voter.controller_port}" for voter in voters),
        "controller.listener.names": "CONTROLLER",
        "listeners": node.listener + controller_listener,
        "listener.security.protocol.map": f"CONTROLLER:PLAINTEXT,{node.protocol}:{node.protocol}",
    }
