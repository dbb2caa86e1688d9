"""The source, the destination and their clients."""

import json
import subprocess
import time
from collections.abc import Mapping
from contextlib import ExitStack, closing

from harness import BENCH, BenchError, build, output_of
from harness.cluster import TIMEOUT_SECONDS, Cluster
from harness.load import Result, Topic
from harness.options import Options
from harness.systems import Kafka, Node, System, Vltava, java_binary, quorum_settings
from mirroring.network import FAR, NEAR

POLL_SECONDS = 0.2


class Source(Kafka):
    """Has a second listener beyond the long link, on the port that Vltava would use for HTTP."""

    def configure(self, node: Node, nodes: list[Node], settings: Mapping[str, object]) -> list[str]:
        quorum = quorum_settings(node, nodes)
        listeners = {
            "listeners": f"{quorum['listeners']},FAR://{NEAR}:{node.http_port}",
            "advertised.listeners": f"{node.listener},FAR://{FAR}:{node.http_port}",
            "listener.security.protocol.map": f"{quorum['listener.security.protocol.map']},FAR:PLAINTEXT",
        }
        return super().configure(node, nodes, {**settings, **listeners})


class Testbed:
    def __init__(self, options: Options, stack: ExitStack) -> None:
        self.options, self.stack = options, stack
        self.source = self.start(Source(""), 1)
        self.destination = self.start(Vltava("Vltava", options.broker), options.nodes)
        self.near, self.far = servers(self.source), f"{FAR}:{self.source.nodes[0].http_port}"
        java = [java_binary(), "-Xmx1G", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
        java += [f"-Dlog4j2.configurationFile={BENCH}/kafka/log4j2-errors.properties"]
        java += ["--enable-native-access=ALL-UNNAMED", "-cp", build.kafka_classpath("")]
        command, pipe = [*java, str(BENCH / "kafka/MirrorLoad.java")], subprocess.PIPE
        self.clients = stack.enter_context(subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True))
        stack.callback(self.clients.kill)
        self.source.wait_until_listening()
        self.destination.wait_until_listening()

    def start(self, system: System, size: int) -> Cluster:
        cluster = self.stack.enter_context(closing(Cluster(self.options)))
        cluster.configure(system, size, {"auto.create.topics.enable": "false"}, tls=False)
        cluster.start()
        return cluster

    def restart_source(self, setting: str) -> None:
        self.source.stop()
        self.source.commands[self.source.nodes[0]] += ["--override", setting]
        self.source.start()
        self.source.wait_until_listening()

    def cli(self, cluster: Cluster, *arguments: object) -> str:
        return output_of(self.options.broker, *arguments, "--bootstrap", servers(cluster))

    def create(self, topic: Topic) -> None:
        self.cli(self.source, "topic", "create", topic.name, "--partitions", topic.partitions)
        self.wait_for(self.source, topic, 0)

    def run(self, command: str, cluster: Cluster, topic: Topic, *arguments: object) -> Result:
        """Runs a command of MirrorLoad.java."""
        assert self.clients.stdin and self.clients.stdout
        print(command, servers(cluster), *topic, *arguments, file=self.clients.stdin, flush=True)
        line = self.clients.stdout.readline()
        if not line:
            raise BenchError(f"the clients failed in `{command}` on {topic.name}")
        result: Result = json.loads(line)
        return result

    def wait_for(self, cluster: Cluster, topic: Topic, records: int, seconds_max: float | None = None) -> float:
        """Returns how many records are committed, which are fewer only after `seconds_max`."""
        start = time.monotonic()
        while (count := self.run("count", cluster, topic)["records"]) < records:
            if seconds_max and time.monotonic() - start > seconds_max:
                break
            if not seconds_max and time.monotonic() - start > TIMEOUT_SECONDS:
                raise BenchError(f"{topic.name} has {count} of {records} records after {TIMEOUT_SECONDS} s")
            time.sleep(POLL_SECONDS)
        return count


def servers(cluster: Cluster) -> str:
    return str(cluster.client_properties["bootstrap.servers"])
