"""Counts the brokers' steps: each thread's CPU time and wake-ups, system calls and fetch requests."""

import contextlib
import http.client
import re
import shutil
import ssl
import struct
import subprocess
from pathlib import Path
from typing import NamedTuple

from harness import BenchError, machine
from harness.cluster import Cluster
from harness.systems import Floor, Node, System, Vltava

SYSTEM_CALL_EVENT = "raw_syscalls:sys_enter"
FETCHES = r'^vltava_requests_total\{api="Fetch"\} (\S+)$'
FLOOR_FETCHES_KEY = -1


class Thread(NamedTuple):
    node: Node
    name: str
    cpu_seconds: float
    wake_ups: int


def threads(cluster: Cluster) -> dict[str, Thread]:
    """The usage of each thread since its start, by thread id."""
    found = {}
    for node, process in cluster.processes.items():
        for task in Path(f"/proc/{process.pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                name = (task / "comm").read_text().strip()
                nanoseconds = int((task / "schedstat").read_text().split()[0])
                switches = int(machine.proc_field(f"{task}/status", "voluntary_ctxt_switches"))
                found[task.name] = Thread(node, name, nanoseconds / 1e9, switches)
    return found


def threads_since(before: dict[str, Thread], cluster: Cluster) -> list[Thread]:
    """The usage since `before` of the threads that still exist."""
    after = threads(cluster)
    for thread_id in after.keys() & before.keys():
        new, old = after[thread_id], before[thread_id]
        after[thread_id] = Thread(new.node, new.name, new.cpu_seconds - old.cpu_seconds, new.wake_ups - old.wake_ups)
    return list(after.values())


def wake_ups(cluster: Cluster) -> dict[str, int]:
    """Voluntary context switches by thread. A sum would fall when a thread exits."""
    return {thread_id: thread.wake_ups for thread_id, thread in threads(cluster).items()}


def start_counting_system_calls(cluster: Cluster) -> subprocess.Popen[str] | None:
    """Returns None if `perf` is missing or not permitted. Tracing slows the brokers, so measure nothing else."""
    if not shutil.which("perf"):
        return None
    pids = ",".join(str(process.pid) for process in cluster.processes.values())
    # `perf` counts while its command runs: this one announces its start, and ends with its input.
    command = ["perf", "stat", "-x,", "-e", SYSTEM_CALL_EVENT, "-p", pids, "--", "sh", "-c", "echo; cat"]
    perf = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    assert perf.stdout
    if perf.stdout.readline():
        return perf
    perf.communicate()
    return None


def system_calls(perf: subprocess.Popen[str]) -> int | None:
    count = re.search(rf"^(\d+),,{SYSTEM_CALL_EVENT}", perf.communicate()[1], re.MULTILINE)
    return int(count[1]) if count else None


def fetches(system: System, cluster: Cluster) -> float | None:
    """Those of consumers and followers. Returns None for Kafka, which would need JMX."""
    if isinstance(system, Vltava):
        return sum(map(fetches_of_vltava, cluster.nodes))
    if isinstance(system, Floor):
        return sum(fetches_of_floor(cluster, index) for index in range(len(cluster.nodes)))
    return None


def fetches_of_vltava(node: Node) -> float:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=60)) as connection:
        connection.request("GET", "/metrics")
        counts = re.findall(FETCHES, connection.getresponse().read().decode(), re.MULTILINE)
    if not counts:
        raise BenchError(f"the metrics of node {node.id} do not count Fetch requests")
    return sum(map(float, counts))


def fetches_of_floor(cluster: Cluster, index: int) -> int:
    connection = cluster.connect(index)
    if ca := cluster.client_properties.get("ssl.ca.location"):
        connection = ssl.create_default_context(cafile=str(ca)).wrap_socket(connection, server_hostname="127.0.0.1")
    with connection, connection.makefile("rb") as response:
        connection.sendall(struct.pack(">ihhihb", 11, FLOOR_FETCHES_KEY, 0, 0, 0, 0))
        # The count follows the size, the correlation id, the header's tags and the throttle time.
        return int.from_bytes(response.read(21)[13:], "big")
