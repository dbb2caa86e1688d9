"""Burrow and Faust before, during and after a live migration of three nodes from Kafka 3.9."""

import json
import shutil
import subprocess
import sys
import time
import urllib.request
from contextlib import ExitStack, closing
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from harness import build, log, machine, options, output_of
from harness.cluster import TIMEOUT_SECONDS, Cluster
from harness.systems import CLUSTER_ID, quorum_settings

KAFKA_RELEASE = "3.9.1"
TOPIC, PARTITIONS = "orders", 3
# One in each partition of __consumer_offsets, so that every node is a coordinator.
GROUPS = ["a", "b", "c"]
SETTINGS = {
    "auto.create.topics.enable": "false",
    "group.initial.rebalance.delay.ms": 0,
    "log.cleaner.dedupe.buffer.size": 4 << 20,
    "offsets.topic.num.partitions": len(GROUPS),
}
BURROW = """
[general]
pidfile = "{name}.pid"
[zookeeper]
servers = ["127.0.0.1:{zookeeper}"]
root-path = "/{name}"
[httpserver.default]
address = "127.0.0.1:{port}"
[storage.default]
class-name = "inmemory"
min-distance = 0
[client-profile.own]
client-id = "{name}"
kafka-version = "{version}"
[cluster.local]
class-name = "kafka"
client-profile = "own"
servers = {servers}
topic-refresh = 2
offset-refresh = 1
[consumer.local]
class-name = "kafka"
client-profile = "own"
cluster = "local"
servers = {servers}
"""


class Kafka:
    name = "Kafka"

    def __init__(self):
        artifacts = [f"org.apache.kafka:kafka_2.13:{KAFKA_RELEASE}", *build.LOGGER_ARTIFACTS]
        jars = build.install_jars(f"broker-{KAFKA_RELEASE}", artifacts, "-DexcludeArtifactIds=slf4j-reload4j")
        self.java = ["java", "-Xmx384m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{jars}/*"]

    def configure(self, node, nodes, settings):
        config = node.write_config({**quorum_settings(node, nodes), **settings})
        tool = [*self.java, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "kafka.tools.StorageTool"]
        output_of(*tool, "format", "--cluster-id", CLUSTER_ID, "--config", config)
        return [*self.java, "kafka.Kafka", config]


class Testbed(ExitStack):
    def start(self, settings):
        self.settings, self.end, kafka = settings, 0, Kafka()
        self.cluster = self.enter_context(closing(Cluster(settings)))
        self.cluster.configure(kafka, 3, SETTINGS, tls=False)
        self.bootstrap = self.cluster.client_properties["bootstrap.servers"]
        # Burrow needs one for its own lock.
        self.zookeeper = machine.free_port(settings.port)
        config = f"dataDir=zookeeper\nclientPort={self.zookeeper}\nclientPortAddress=127.0.0.1\n"
        (self.cluster.directory / "zoo.cfg").write_text(f"{config}admin.enableServer=false\n")
        self.spawn("zookeeper", *kafka.java, "org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg")
        self.cluster.start()
        self.cluster.wait_until_listening()
        self.vltava("migrate", "status", "--wait", TIMEOUT_SECONDS)
        self.vltava("kafka-topics", "--create", "--topic", TOPIC, "--partitions", PARTITIONS, "--replication-factor", 3)

    def spawn(self, name, *command):
        directory = self.cluster.directory
        with (directory / f"{name}.log").open("w") as output:
            process = self.enter_context(subprocess.Popen(command, cwd=directory, stdout=output, stderr=output))
        self.callback(process.kill)

    def vltava(self, *words):
        return output_of(self.settings.broker, *words, "--bootstrap-server", self.bootstrap)

    def migrate(self, node):
        self.vltava("migrate", "status", "--node", node.id, "--wait", TIMEOUT_SECONDS)
        self.cluster.processes[node].terminate()
        self.cluster.processes[node].wait(TIMEOUT_SECONDS)
        del self.cluster.processes[node]
        config = self.cluster.commands[node][-1]
        output_of(self.settings.broker, "takeover", config)
        self.cluster.commands[node] = [self.settings.broker, "serve", "--config", config]
        self.cluster.start()
        self.cluster.wait_until_listening()
        self.vltava("migrate", "status", "--wait", TIMEOUT_SECONDS)
        self.vltava("cluster", "elect-leaders")

    def advance(self, lag):
        """Appends to every partition, and lets every group commit `lag` records before the end."""
        common = {"bootstrap.servers": self.bootstrap, "log_level": 3}
        producer = Producer({**common, "enable.idempotence": True})
        for number in range(100 * PARTITIONS):
            producer.produce(TOPIC, b"order", partition=number % PARTITIONS)
        assert producer.flush(TIMEOUT_SECONDS) == 0
        self.end += 100
        offsets = [TopicPartition(TOPIC, index, self.end - lag) for index in range(PARTITIONS)]
        for group in GROUPS:
            with closing(Consumer({**common, "group.id": group})) as consumer:
                consumer.commit(offsets=offsets, asynchronous=False)

    def burrow(self, name, version="0.11.0"):
        """Starts one, and returns its port."""
        port, servers = machine.free_port(self.settings.port), json.dumps(self.bootstrap.split(","))
        config = BURROW.format(name=name, version=version, port=port, servers=servers, zookeeper=self.zookeeper)
        (self.cluster.directory / name).mkdir()
        (self.cluster.directory / name / "burrow.toml").write_text(config)
        self.spawn(name, "Burrow", "--config-dir", name)
        return port

    def run_faust(self, name):
        command = [sys.executable, Path(__file__).with_name("faust_app.py"), self.bootstrap, name]
        done = subprocess.run(command, cwd=self.cluster.directory, timeout=TIMEOUT_SECONDS, check=False)
        return done.returncode == 0 and f"{name}-counts-changelog" in self.vltava("topic", "list")


def reported_lags(port, group):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(f"http://127.0.0.1:{port}/v3/kafka/local/consumer/{group}", timeout=5) as response:
            return [partition["current-lag"] for partition in json.load(response)["topics"].get(TOPIC, [])]
    except OSError as error:
        return str(error)


def check(what, read, expected):
    deadline = time.monotonic() + 30
    while (found := read()) != expected and time.monotonic() < deadline:
        time.sleep(0.5)
    log(f"{what}: {'ok' if found == expected else f'FAILED with {found}, expected {expected}'}")
    return found == expected


def check_lag(stage, port, lag):
    expected = [[lag] * PARTITIONS] * len(GROUPS)
    return check(f"Burrow's lag {stage}", lambda: [reported_lags(port, group) for group in GROUPS], expected)


def check_faust(bed, name):
    has_worked = bed.run_faust(name)
    log(f"{name}: {'ok' if has_worked else 'FAILED'}")
    return has_worked


def checks(bed):
    bed.advance(50)
    port = bed.burrow("throughout")
    yield check_lag("on Kafka", port, 50)
    yield check_faust(bed, "faust-on-kafka")
    for node in bed.cluster.nodes:
        bed.migrate(node)
        lag = 50 + node.id
        bed.advance(lag)
        yield check_lag(f"after node {node.id}", port, lag)
        yield check_faust(bed, f"faust-after-node-{node.id}")
    yield check_lag("after its own restart", bed.burrow("afterwards"), lag)
    bed.burrow("ancient", version="0.10.2")
    warning = 'client "ancient" at 127.0.0.1 is refused: it sends Fetch version 3'

    def is_named():
        return any(warning in line for line in json.loads(bed.vltava("top", "--json"))["warnings"])

    yield check("a Burrow that is configured for Kafka 0.10 is named", is_named, True)
    yield check("`migrate status` names it too", lambda: warning in bed.vltava("migrate", "status"), True)


def main():
    if len(sys.argv) < 2:
        sys.exit("usage: test/conform/old_clients/run BINARY [--keep] [--port N]")
    if not shutil.which("Burrow"):
        sys.exit("Burrow is not installed: apt-get install burrow")
    with Testbed() as bed:
        bed.start(options.parse(["--broker-core=-1", "--broker", *sys.argv[1:]]))
        outcomes = list(checks(bed))
    print(f"{outcomes.count(True)} passed, {outcomes.count(False)} failed")
    sys.exit(not all(outcomes))


if __name__ == "__main__":
    main()
