"""The processes of one case: Kafka, ZooKeeper and Vltava, launched by the benchmark's harness."""

from collections.abc import Mapping
from contextlib import ExitStack, closing
from pathlib import Path

from harness import BENCH, build, output_of
from harness.cluster import Cluster
from harness.options import Options
from harness.systems import CLUSTER_ID, Node, System, Vltava, quorum_settings

import jars
from clients import Site, eventually

Settings = Mapping[str, object]

# Short runs do not repay the optimizing compiler.
JVM_OPTIONS = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
JAVA = ["java", "-Xmx512m", *JVM_OPTIONS]
COMMON: Settings = {
    "auto.create.topics.enable": "false",
    "group.initial.rebalance.delay.ms": 0,
    "log.cleaner.backoff.ms": 1000,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
}


class Testbed(ExitStack):
    def __init__(self, options: Options) -> None:
        super().__init__()
        self.options = options
        self.directory = self.enter_context(closing(Cluster(options))).directory

    def vltava(self, size: int = 3) -> Site:
        system = VltavaWithRegistry("Vltava", self.options.broker)
        return self.site(system, size, {"vltava.mirror.sources.dir": self.directory})

    def kafka(self, size: int = 1, certificates: Path | None = None) -> Site:
        return self.site(KraftKafka(certificates), size, kafka_settings(size))

    def old_kafka(self, release: str, size: int = 1) -> Site:
        java = [*JAVA, "-Dorg.slf4j.simpleLogger.showDateTime=true", "-cp", f"{jars.old_kafka(release)}/*"]
        zookeeper = {
            "zookeeper.connect": f"127.0.0.1:{self.start(ZooKeeper(java), 1, {}).nodes[0].port}",
            "zookeeper.connection.timeout.ms": 60_000,
            "zookeeper.session.timeout.ms": 10_000,
        }
        return self.site(OldKafka(java), size, {**kafka_settings(size), **zookeeper})

    def site(self, system: System, size: int, settings: Settings) -> Site:
        site = self.enter_context(closing(Site(self.start(system, size, {**COMMON, **settings}))))
        eventually(f"the brokers of {system.name} register", site.is_whole)
        return site

    def start(self, system: System, size: int, settings: Settings) -> Cluster:
        cluster = self.enter_context(closing(Cluster(self.options)))
        cluster.configure(system, size, settings, tls=False)
        cluster.start()
        cluster.wait_until_listening()
        return cluster


class VltavaWithRegistry(Vltava):
    """Serves the schema registry on each node's HTTP port."""

    def configure(self, node: Node, nodes: list[Node], settings: Settings) -> list[str]:
        ports = {"vltava.http.listen": "none", "vltava.schema.registry.listen": f"127.0.0.1:{node.http_port}"}
        return super().configure(node, nodes, {**settings, **ports})


class KraftKafka:
    """With certificates, the otherwise unused HTTP port is a listener with TLS, SCRAM and ACLs."""

    name = "Kafka"

    def __init__(self, certificates: Path | None) -> None:
        self.certificates = certificates

    def configure(self, node: Node, nodes: list[Node], settings: Settings) -> list[str]:
        quorum = quorum_settings(node, nodes)
        config = node.write_config({**quorum, **settings, **self.security(node, quorum)})
        output_of(*kafka_java(), "kafka.tools.StorageTool", "format", "--cluster-id", CLUSTER_ID, "--config", config)
        return [*kafka_java(), "kafka.Kafka", config]

    def security(self, node: Node, quorum: Settings) -> Settings:
        if not self.certificates:
            return {}
        listener = f"SASL_SSL://127.0.0.1:{node.http_port}"
        module = "org.apache.kafka.common.security.scram.ScramLoginModule"
        return {
            "listeners": f"{quorum['listeners']},{listener}",
            "advertised.listeners": f"{node.listener},{listener}",
            "listener.security.protocol.map": f"{quorum['listener.security.protocol.map']},SASL_SSL:SASL_SSL",
            "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": f"{module} required;",
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "connections.max.reauth.ms": 45_000,
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self.certificates / "broker.pem",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            # The brokers and the test's own clients, on the plaintext listeners.
            "super.users": "User:ANONYMOUS",
        }


class OldKafka:
    name = "Kafka"

    def __init__(self, java: list[str]) -> None:
        self.java = java

    def configure(self, node: Node, nodes: list[Node], settings: Settings) -> list[str]:
        return [*self.java, "kafka.Kafka", node.write_config({"broker.id": node.id, **settings})]


class ZooKeeper:
    name = "ZooKeeper"

    def __init__(self, java: list[str]) -> None:
        self.java = java

    def configure(self, node: Node, nodes: list[Node], settings: Settings) -> list[str]:
        address = {"clientPort": node.port, "clientPortAddress": "127.0.0.1", "admin.enableServer": "false"}
        config = node.write_config({"dataDir": node.directory, "tickTime": 1000, **address})
        return [*self.java, "org.apache.zookeeper.server.ZooKeeperServerMain", config]


def kafka_settings(size: int) -> Settings:
    return {
        "log.cleaner.dedupe.buffer.size": 4 << 20,
        "offsets.topic.replication.factor": size,
        "transaction.state.log.replication.factor": size,
        "transaction.state.log.min.isr": 1,
    }


def kafka_java(*classes: Path) -> list[str]:
    classpath = ":".join([build.kafka_classpath(""), *map(str, classes)])
    return [*JAVA, f"-Dlog4j2.configurationFile={BENCH}/kafka/log4j2.properties", "-cp", classpath]
