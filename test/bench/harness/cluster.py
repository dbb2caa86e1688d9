"""The broker processes of one system: starting, stopping and resource usage."""

import contextlib
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path

from harness import BenchError, log, machine, output_of
from harness.options import Options
from harness.systems import Node, System

TIMEOUT_SECONDS = 180


class Cluster:
    def __init__(self, options: Options) -> None:
        self.options = options
        self.directory = Path(tempfile.mkdtemp(prefix="vltava-bench-", dir=options.dir)).resolve()
        self.slow_directory: Path | None = None
        self.nodes: list[Node] = []
        self.client_properties: dict[str, object] = {}
        self.commands: dict[Node, list[str]] = {}
        self.processes: dict[Node, subprocess.Popen[bytes]] = {}

    def configure(self, system: System, size: int, settings: Mapping[str, object], tls: bool, racks: int = 0) -> None:
        for node_id in range(1, size + 1):
            ports = [machine.free_port(self.options.port) for _ in range(3)]
            self.nodes.append(Node(node_id, self.directory / f"node{node_id}", "SSL" if tls else "PLAINTEXT", *ports))
        self.client_properties["bootstrap.servers"] = ",".join(f"127.0.0.1:{node.port}" for node in self.nodes)
        if tls:
            settings = {**settings, **self.enable_tls()}
        for node in self.nodes:
            slow = self.slow_directory
            disks = {"log.dirs": f"{node.directory / 'data'},{slow / node.directory.name}"} if slow else {}
            rack = {"broker.rack": f"rack{node.id % racks}"} if racks else {}
            self.commands[node] = system.configure(node, self.nodes, {**settings, **disks, **rack})

    def add_slow_disk(self) -> None:
        if not self.options.slow_dir:
            raise BenchError("this group needs --slow-dir; see test/bench/README.md")
        self.slow_directory = Path(tempfile.mkdtemp(prefix="vltava-bench-", dir=self.options.slow_dir)).resolve()

    def enable_tls(self) -> dict[str, object]:
        """Generates certificates and returns the broker settings that use them."""
        stores = self.directory / "tls"
        output_of(self.options.broker, "secure", "--host", "127.0.0.1", "--to", stores)
        self.client_properties |= {"security.protocol": "SSL", "ssl.ca.location": stores / "authority.pem"}
        return {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": stores / "broker.pem",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": stores / "authority.pem",
        }

    def start(self) -> float:
        """Starts the nodes that are down. Returns the time of the launch, without waiting for them."""
        taskset = ["taskset", "-c", ",".join(map(str, self.options.broker_core))]
        launched = time.monotonic()
        for node, command in self.commands.items():
            if node in self.processes:
                continue
            with (node.directory / "output.log").open("ab") as output:
                self.processes[node] = subprocess.Popen(
                    taskset + command, stdin=subprocess.DEVNULL, stdout=output, stderr=output
                )
        return launched

    def connect(self, index: int = 0) -> socket.socket:
        return socket.create_connection(("127.0.0.1", self.nodes[index].port), TIMEOUT_SECONDS)

    def wait_until_listening(self) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while time.monotonic() < deadline:
            self.check_running()
            with contextlib.suppress(ConnectionError):
                for index in range(len(self.nodes)):
                    self.connect(index).close()
                return
            time.sleep(0.01)
        raise BenchError(f"the brokers did not listen within {TIMEOUT_SECONDS} s; use --keep to see their logs")

    def check_running(self) -> None:
        for node, process in self.processes.items():
            if process.poll() is not None:
                tail = (node.directory / "output.log").read_text(errors="replace")[-1000:]
                raise BenchError(f"node {node.id} exited with status {process.returncode}:\n{tail}")

    def log_warnings(self) -> None:
        """Explains a failure, before the logs are deleted with the directory."""
        for path in sorted(self.directory.glob("*/output.log")):
            lines = path.read_text(errors="replace").splitlines()
            for line in [line for line in lines if " WARN " in line or " ERROR " in line][-10:]:
                log(f"{path.parent.name}: {line}")

    def stop(self) -> float:
        """Shuts down cleanly and returns the milliseconds taken."""
        start = time.monotonic()
        for process in self.processes.values():
            process.terminate()
        for process in self.processes.values():
            process.wait(TIMEOUT_SECONDS)
        self.processes.clear()
        return (time.monotonic() - start) * 1e3

    def kill(self, node: Node) -> None:
        self.processes[node].kill()
        self.processes.pop(node).wait()

    def close(self) -> None:
        for node in list(self.processes):
            self.kill(node)
        for directory in filter(None, (self.directory, self.slow_directory)):
            if self.options.keep:
                log(f"kept {directory}")
            else:
                shutil.rmtree(directory)

    def cpu_seconds(self) -> float:
        return sum(machine.cpu_seconds(process.pid) for process in self.processes.values())

    def memory_mib(self, field: str = "VmRSS") -> float:
        return sum(machine.memory_mib(f"{process.pid}/status", field) for process in self.processes.values())

    def reset_peak_memory(self) -> None:
        for process in self.processes.values():
            Path(f"/proc/{process.pid}/clear_refs").write_text("5")

    def disk_bytes(self, topic: str) -> int:
        total = 0
        for path in machine.files(self.directory, f"{topic}-*/*"):
            with contextlib.suppress(FileNotFoundError):
                total += path.stat().st_blocks * 512
        return total
