"""Drives the load generator of the `fleet` workload, which keeps its connections from one phase to the next."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from harness import BenchError, machine
from harness.load import TIMEOUT_SECONDS, Properties, Result

PARTITIONS = 300
WORKLOAD = f"--topic fleet --partitions {PARTITIONS} --producers 200 --partitions-per-producer 15 --groups 3 --seed 1"


class Fleet:
    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process

    def phase(self, requests_per_second: int, seconds: float) -> Result:
        """Returns once every record is acknowledged and every group has received it."""
        if self.process.poll() is not None:
            raise BenchError("the load generator failed earlier")
        before = machine.cpu_seconds(self.process.pid)
        print(requests_per_second, seconds, file=self.process.stdin, flush=True)
        return {**self.next_result(), "running_client_cpu": machine.cpu_seconds(self.process.pid) - before}

    def next_result(self) -> Result:
        assert self.process.stdout
        line = self.process.stdout.readline()
        if not line:
            self.finish()
        result: Result = json.loads(line)
        return result

    def finish(self) -> None:
        _, errors = self.process.communicate(timeout=TIMEOUT_SECONDS)
        if status := self.process.returncode:
            raise BenchError(f"the fleet's load generator exited with status {status}: {errors.strip()[-500:]}")


@contextmanager
def running(binary: str, connection: Properties, coordinate: bool, sessions: bool) -> Iterator[Fleet]:
    command = [binary, "load", *WORKLOAD.split(), "--brokers", str(connection["bootstrap.servers"])]
    command += ["--coordinate", str(coordinate).lower(), "--sessions", str(sessions).lower()]
    if ca := connection.get("ssl.ca.location"):
        command += ["--ca", str(ca)]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as process:
        try:
            fleet = Fleet(process)
            fleet.next_result()
            yield fleet
            if process.returncode is None:
                fleet.finish()
        finally:
            process.kill()
