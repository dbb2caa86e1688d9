"""Linux facilities: CPU and memory accounting, core affinity, ports and the page cache."""

import contextlib
import functools
import itertools
import os
import platform
import resource
import socket
import tempfile
import time
from pathlib import Path

from harness import BenchError
from harness.options import Options

PORT_OFFSETS = itertools.cycle(range(100))
FREE_MEMORY_MIN_MIB = 512


def prepare(options: Options) -> None:
    """Configures this process. Its children inherit the result."""
    options.dir.mkdir(parents=True, exist_ok=True)
    os.sched_setaffinity(0, options.client_core)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    for name in [name for name in os.environ if name.startswith("VLTAVA_")]:
        del os.environ[name]


def description() -> str:
    model = proc_field("cpuinfo", "model name") or platform.machine()
    memory_gib = memory_mib("meminfo", "MemTotal") / 1024
    return f"{model}, {os.cpu_count()} cores, {memory_gib:.0f} GiB, Linux {platform.release()}"


def proc_field(file: str, name: str) -> str:
    fields = (line.partition(":") for line in Path("/proc", file).read_text().splitlines())
    return next((value.strip() for key, _, value in fields if key.strip() == name), "")


def memory_mib(file: str, name: str) -> float:
    return int(proc_field(file, name).removesuffix("kB") or 0) / 1024


def cpu_seconds(pid: int) -> float:
    """User and system time of all threads. This is clock_getcpuclockid(3); /proc rounds the same value to 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)


def cpu_seconds_of_others() -> float:
    """CPU time of the whole machine, less that of this process and its finished children."""
    user, nice, system, _, _, irq, softirq, steal = map(int, Path("/proc/stat").read_text().split()[1:9])
    return (user + nice + system + irq + softirq + steal) / os.sysconf("SC_CLK_TCK") - sum(os.times()[:4])


def free_port(first: int) -> int:
    """Not an ephemeral port, which a client could take while the broker is down."""
    for offset in itertools.islice(PORT_OFFSETS, 100):
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", first + offset)):
            return first + offset
    raise BenchError(f"no free port from {first} to {first + 99}; choose another range with --port")


def files(directory: Path, pattern: str = "*") -> list[Path]:
    """Unlike `rglob`, tolerates directories that a broker deletes meanwhile."""
    paths = (Path(parent, name) for parent, _, names in os.walk(directory) for name in names)
    return [path for path in paths if path.match(pattern)]


def evict_from_cache(directory: Path) -> None:
    os.sync()
    for path in files(directory):
        with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def fill_cache(directory: Path) -> None:
    """Turns free memory into clean page cache by reading a sparse file. docs/benchmarks.md explains why."""
    file = cache_filler(directory)
    mebibytes = max(0, int(memory_mib("meminfo", "MemFree")) - FREE_MEMORY_MIN_MIB)
    os.ftruncate(file, os.fstat(file).st_size + (mebibytes << 20))
    buffer = bytearray(1 << 20)
    for _ in range(mebibytes):
        os.readv(file, [buffer])


@functools.cache
def cache_filler(directory: Path) -> int:
    """An unlinked file that stays open until the process exits."""
    file, path = tempfile.mkstemp(dir=directory)
    os.unlink(path)
    return file
