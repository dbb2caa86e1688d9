"""Starts Apache Kafka in a container.

KAFKA_* variables go through KafkaDockerWrapper, the class that apache/kafka runs. The images' shell scripts do not run:
each service lists in `x-kafka` what they would add.
"""

import shutil
from pathlib import Path

from sandbox import CACHE, JARS, run

CLUSTER_ID = "5L6g3nShT-eMCtK--X86sw"


def compile_launcher():
    source = Path(__file__).with_name("StartKafka.java")
    run("javac", "-Xlint:all,-path", "-Werror", "-proc:none", "-cp", f"{JARS}/*", "-d", CACHE / "classes", source)


def java(container):
    binary = Path(shutil.which("java")).resolve()
    container.mounts |= {"/jars": JARS, binary.parents[1]: binary.parents[1]}
    quick = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-BytecodeVerificationRemote"]
    return [binary, "-Xmx512m", "-XX:+UnlockDiagnosticVMOptions", *quick, "-cp", "/classes:/jars/*"]


def start(container):
    added, environment = container.kafka, {"CLUSTER_ID": CLUSTER_ID} | container.environment
    if container.image == "confluent":
        environment.setdefault("KAFKA_LOG_DIRS", "/var/lib/kafka/data")
    environment |= added.get("environment", {})
    file = added.get("file")
    if container.image == "bitnami" and not file:
        file, lines = "/tmp/server.properties", ["log.dirs=/bitnami/kafka/data", *added.get("properties", [])]
        for name, value in environment.items():
            if name.startswith("KAFKA_CFG_"):
                lines.append(f"{name.removeprefix('KAFKA_CFG_').lower().replace('_', '.')}={value}")
        container.write(file, "\n".join(lines))
    cluster_id = environment.get("KAFKA_KRAFT_CLUSTER_ID", environment["CLUSTER_ID"])
    arguments = [file, f"--cluster-id={cluster_id}", *added.get("format", [])] if file else []
    container.mounts["/classes"] = CACHE / "classes"
    options = environment.get("KAFKA_OPTS", "").split()
    container.start([*java(container), *options, "StartKafka", *arguments], environment)


def start_zookeeper(container):
    main = "org.apache.zookeeper.server.ZooKeeperServerMain"
    container.start([*java(container), "-Dzookeeper.admin.enableServer=false", main, "2181", "/tmp/zookeeper"])
