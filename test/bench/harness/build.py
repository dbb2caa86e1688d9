"""Builds the binaries and installs Apache Kafka."""

import functools
import glob
import json
import os
import re
from pathlib import Path

from harness import BENCH, CACHE, ROOT, BenchError, log, output_of

KAFKA_VERSION = os.environ.get("BENCH_KAFKA_VERSION", "4.4.0")
# Kafka depends on the API of SLF4J 1.7, which would ignore this binding.
LOGGER_ARTIFACTS = ["org.slf4j:slf4j-api:2.0.20", "org.slf4j:slf4j-simple:2.0.20"]


def broker() -> str:
    metadata = cargo(ROOT, "metadata", "--no-deps", "--format-version=1")
    cargo(ROOT, "build", "--release", "--package", "vltava")
    return f"{json.loads(metadata)['target_directory']}/release/vltava"


def package(directory: str, binary: str) -> str:
    cargo(BENCH / directory, "build", "--release", "--target-dir", CACHE / directory)
    return str(CACHE / directory / "release" / binary)


def cargo(workspace: Path, *arguments: object) -> str:
    # `cargo xtask` sets these variables for itself. Passed on, they would make build scripts run again.
    unset = [f"--unset={name}" for name in os.environ if name.startswith(("CARGO_PKG_", "CARGO_MANIFEST_"))]
    return output_of("env", *unset, "cargo", *arguments, "--manifest-path", workspace / "Cargo.toml")


def franz() -> str:
    output_of("go", "build", "-C", BENCH / "clients/franz", "-o", CACHE / "franz")
    return str(CACHE / "franz")


def minio() -> str:
    prefix = CACHE / "minio"
    if not (prefix / "bin/minio").exists():
        log(f"installing MinIO from conda-forge into {prefix}")
        source = ["--override-channels", "--channel", "conda-forge", "--file", ROOT / "test/conform/clients/minio.txt"]
        output_of("micromamba", "create", "--yes", "--quiet", "--prefix", prefix, *source)
    return str(prefix / "bin/minio")


def kafka_version(source: str) -> str:
    classpath = kafka_classpath(source)
    jars = " ".join(glob.glob(classpath)) or classpath
    version = re.search(r"kafka_[\d.]+-([\d.]+)\.jar", jars)
    return version[1] if version else "of unknown version"


@functools.cache
def kafka_classpath(source: str) -> str:
    """`source` is a directory of jars, a script whose `classpath` command prints one, or empty for Maven Central."""
    path = Path(source).resolve() if source else install_kafka()
    if path.is_file():
        return output_of(path, "classpath").strip()
    if not any(path.glob("kafka_*.jar")):
        raise BenchError(f"no Kafka jars in {path}; pass Kafka's libs directory, or --kafka alone to download them")
    return f"{path}/*"


def install_kafka() -> Path:
    jars = CACHE / f"kafka-{KAFKA_VERSION}"
    if not jars.exists():
        log(f"installing Apache Kafka {KAFKA_VERSION} from Maven Central into {jars}")
        partial = Path(f"{jars}.partial")
        properties = [f"-Dkafka.version={KAFKA_VERSION}", f"-DoutputDirectory={partial}"]
        goals = ["validate", "dependency:copy-dependencies"]
        output_of("mvn", "-q", "-B", "-f", BENCH / "kafka/pom.xml", *goals, *properties)
        partial.rename(jars)
    return jars


def install_jars(name: str, artifacts: list[str], selection: str) -> Path:
    """`artifacts` are Maven coordinates, and `selection` is an option of `dependency:copy-dependencies`."""
    jars, partial, pom = CACHE / name, CACHE / f"{name}.partial", CACHE / f"{name}.xml"
    if not jars.exists():
        log(f"installing {name} from Maven Central into {jars}")
        dependencies = "".join(f"<dependency>{coordinates(artifact)}</dependency>" for artifact in artifacts)
        header = f"<modelVersion>4.0.0</modelVersion>{coordinates('vltava:jars:1')}"
        CACHE.mkdir(parents=True, exist_ok=True)
        pom.write_text(f"<project>{header}<dependencies>{dependencies}</dependencies></project>")
        copy = ["dependency:copy-dependencies", f"-DoutputDirectory={partial}", selection]
        output_of("mvn", "-q", "-B", "-f", pom, *copy)
        partial.rename(jars)
    return jars


def coordinates(artifact: str) -> str:
    group, name, release = artifact.split(":")
    return f"<groupId>{group}</groupId><artifactId>{name}</artifactId><version>{release}</version>"
