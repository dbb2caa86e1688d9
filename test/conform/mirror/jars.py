"""Installs the old Kafka releases, Kafka Streams and Spark's connector from Maven Central."""

from importlib.metadata import version
from pathlib import Path

from harness.build import KAFKA_VERSION, LOGGER_ARTIFACTS, install_jars


def old_kafka(release: str) -> Path:
    # The ZooKeeper client of Kafka 2.2 cannot connect on current Java releases.
    others = ["org.apache.zookeeper:zookeeper:3.5.9", *LOGGER_ARTIFACTS]
    kafka = f"org.apache.kafka:kafka_2.12:{release}"
    return install_jars(f"old-kafka-{release}", [kafka, *others], "-DexcludeArtifactIds=slf4j-log4j12")


def spark_connector() -> Path:
    release = version("pyspark")
    modules = [f"org.apache.spark:spark-{name}-kafka-0-10_2.13:{release}" for name in ("sql", "token-provider")]
    # The versions that this Spark release is built with.
    libraries = ["org.apache.kafka:kafka-clients:3.9.2", "org.apache.commons:commons-pool2:2.13.1"]
    return install_jars(f"spark-{release}", modules + libraries, "-DexcludeTransitive")


def streams() -> Path:
    artifacts = [f"org.apache.kafka:kafka-streams:{KAFKA_VERSION}"]
    return install_jars(f"streams-{KAFKA_VERSION}", artifacts, "-DincludeArtifactIds=kafka-streams,rocksdbjni")
