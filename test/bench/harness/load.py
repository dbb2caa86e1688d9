"""Describes and runs commands of the load generator."""

import json
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import NamedTuple

from harness import BenchError

Result = dict[str, float]
Properties = Mapping[str, object]

IDEMPOTENT: Properties = {"acks": "all", "enable.idempotence": "true"}
CONSUMER: Properties = {"group.id": "bench", "enable.auto.commit": "false"}
TIMEOUT_SECONDS = 300


class Topic(NamedTuple):
    name: str
    partitions: int


class Load:
    """A command with its librdkafka properties and its parameters."""

    def __init__(
        self, command: str, topic: Topic | None, properties: Properties | None = None, **parameters: float | None
    ) -> None:
        self.properties = properties or {}
        self.timeout = TIMEOUT_SECONDS + (parameters.get("seconds") or 0)
        self.arguments = [command]
        if topic:
            self.arguments += ["--topic", topic.name, "--partitions", str(topic.partitions)]
        for name, value in parameters.items():
            if value is not None:
                self.arguments += [f"--{name.replace('_', '-')}", str(value)]

    @contextmanager
    def start(self, binary: str, connection: Properties) -> Iterator[Client]:
        command = [binary, *self.arguments]
        for name, value in {**connection, **self.properties}.items():
            command += ["-X", f"{name}={value}"]
        pipe = subprocess.PIPE
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as process:
            try:
                yield Client(self, process)
            finally:
                process.kill()


class Client:
    """A running load generator."""

    def __init__(self, load: Load, process: subprocess.Popen[str]) -> None:
        self.load, self.process = load, process

    def wait_until_ready(self) -> None:
        assert self.process.stdout
        if not self.process.stdout.readline():
            self.result()

    def result(self, stdin: str = "") -> Result:
        output, errors = self.process.communicate(stdin, timeout=self.load.timeout)
        if status := self.process.returncode:
            raise BenchError(f"`{self.load.arguments[0]}` exited with status {status}: {errors.strip()[-500:]}")
        result: Result = json.loads(output)
        return result
