"""A MinIO server on loopback, behind a proxy that delays and counts its requests."""

import contextlib
import os
import re
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote

from harness import BenchError, build, machine, output_of

NAME, REGION, ACCESS_KEY, SECRET_KEY = "records", "us-east-1", "testkey", "testsecret"
DELAY_SECONDS = 0.1
START_SECONDS_MAX = 60
BUFFER_BYTES = 1 << 20
CURL = [
    *("curl", "--disable", "--no-progress-meter", "--fail", "--noproxy", "*", "--max-time", "120"),
    *("--aws-sigv4", f"aws:amz:{REGION}:s3", "--user", f"{ACCESS_KEY}:{SECRET_KEY}"),
    *("--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"),
]


def yield_processor() -> None:
    """For a thread, and all that it starts, that stands for another machine and so must not delay the brokers."""
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))


class Proxy:
    """Clients do not pipeline, so a request starts with the first bytes after a response."""

    def __init__(self, server_port: int) -> None:
        self.server_port = server_port
        self.delay_seconds = DELAY_SECONDS
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=256)
        self.port: int = self.listener.getsockname()[1]
        # The method of every request so far.
        self.methods: list[str] = []
        threading.Thread(target=self.accept, daemon=True).start()

    def close(self) -> None:
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def accept(self) -> None:
        yield_processor()
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.serve, args=[self.listener.accept()[0]], daemon=True).start()

    def serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", self.server_port)) as server:
            is_idle = threading.Event()
            is_idle.set()
            responses = threading.Thread(target=self.copy, args=[server, client, is_idle, False], daemon=True)
            responses.start()
            self.copy(client, server, is_idle, True)
            responses.join()

    def copy(self, source: socket.socket, sink: socket.socket, is_idle: threading.Event, is_request: bool) -> None:
        buffer = memoryview(bytearray(BUFFER_BYTES))
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while size := source.recv_into(buffer):
                if not is_request:
                    is_idle.set()
                elif is_idle.is_set():
                    is_idle.clear()
                    self.methods.append(bytes(buffer[:8]).partition(b" ")[0].decode(errors="replace"))
                    time.sleep(self.delay_seconds)
                sink.sendall(buffer[:size])
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


class Bucket:
    def __init__(self, proxy: Proxy) -> None:
        self.proxy = proxy
        self.endpoint = f"http://127.0.0.1:{proxy.port}"

    def settings(self) -> dict[str, object]:
        """Without the keys and the endpoint a broker would contact other hosts."""
        values = {"url": f"s3://{NAME}/bench", "endpoint": self.endpoint, "region": REGION}
        values |= {"access.key.id": ACCESS_KEY, "secret.access.key": SECRET_KEY}
        return {f"vltava.remote.storage.{name}": value for name, value in values.items()}

    def object_keys(self) -> list[str]:
        keys: list[str] = []
        while True:
            marker = f"?marker={quote(keys[-1], safe='')}" if keys else ""
            listing = output_of(*CURL, f"{self.endpoint}/{NAME}/{marker}")
            keys += re.findall("<Key>(.*?)</Key>", listing)
            if "<IsTruncated>true" not in listing:
                return keys

    def download(self, keys: list[str], parallel: int) -> float:
        """Discards the objects, and returns the bytes per second."""
        transfers = [word for key in keys for word in ("--output", "/dev/null", f"{self.endpoint}/{NAME}/{key}")]
        options = ["--fail-early", "--parallel", "--parallel-immediate", "--parallel-max", parallel]
        start = time.monotonic()
        sizes = output_of(*CURL, *options, "--write-out", "%{size_download}\n", *transfers)
        return sum(map(int, sizes.split())) / (time.monotonic() - start)


@contextlib.contextmanager
def running(directory: Path, first_port: int) -> Iterator[Bucket]:
    port = machine.free_port(first_port)
    environment = {"HOME": str(directory), "MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY}
    environment |= dict.fromkeys(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"], "off")
    idle = ["chrt", "--idle", "0"]
    command = [*idle, build.minio(), "server", "--address", f"127.0.0.1:{port}", str(directory / "minio")]
    with (
        (directory / "minio.log").open("wb") as log,
        subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as server,
    ):
        try:
            create = [*CURL, "--request", "PUT", f"http://127.0.0.1:{port}/{NAME}"]
            deadline = time.monotonic() + START_SECONDS_MAX
            while subprocess.run(create, capture_output=True, check=False).returncode:
                if server.poll() is not None or time.monotonic() > deadline:
                    raise BenchError("MinIO did not start; use --keep to see minio.log")
                time.sleep(0.1)
            with contextlib.closing(Proxy(port)) as proxy:
                yield Bucket(proxy)
        finally:
            server.kill()
