"""Cases in which a proxy makes Kafka behave as other services are reported to."""

import socket
import struct
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from socketserver import StreamRequestHandler, ThreadingTCPServer
from threading import Thread

from harness import log

from clusters import Testbed
from empty_responses import TABLE, promote, write_table
from link import Link

FETCH, LIST_OFFSETS, METADATA, FIND_COORDINATOR, API_VERSIONS, DESCRIBE_CONFIGS = 1, 2, 3, 10, 18, 32
HOST = "127.0.0.1"


def redpanda(bed: Testbed) -> None:
    copy_through(bed, lambda port: Proxy(port, {LIST_OFFSETS: 4, FETCH: 11, METADATA: 8}, keeps_tombstones=True))


def event_hubs(bed: Testbed) -> None:
    copy_through(bed, lambda port: Proxy(port, {LIST_OFFSETS: 2, FETCH: 6, METADATA: 5}))


def connection_limit(bed: Testbed) -> None:
    copy_through(bed, lambda port: Proxy(port, {}, connections_per_second=4), size=3)


def copy_through(bed: Testbed, start: Callable[[int], Proxy], size: int = 1) -> None:
    source = bed.kafka()
    table = write_table(source)
    proxy = bed.enter_context(start(source.cluster.nodes[0].port))
    Thread(target=proxy.serve_forever, daemon=True).start()
    bed.callback(proxy.shutdown)
    link = Link(source, bed.vltava(size))
    link.address = ["--source-bootstrap", f"{HOST}:{proxy.server_address[1]}"]
    link.create()
    link.catch_up(TABLE)
    promote(link, table)
    log(f"  {proxy.rejected} connections were turned away")


class Proxy(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 64

    def __init__(
        self, port: int, versions: dict[int, int], *, keeps_tombstones: bool = False, connections_per_second: int = 1000
    ) -> None:
        super().__init__((HOST, 0), Connection)
        self.port, self.versions, self.keeps_tombstones = port, versions, keeps_tombstones
        self.accepted_at, self.rejected = deque([0.0] * connections_per_second, connections_per_second), 0

    def verify_request(self, request: object, client_address: object) -> bool:
        if time.monotonic() - self.accepted_at[0] < 1:
            self.rejected += 1
            return False
        self.accepted_at.append(time.monotonic())
        return True

    def rewrite(self, key: int, response: bytes) -> bytes:
        if key in (METADATA, FIND_COORDINATOR):
            real, own = (HOST.encode() + struct.pack(">i", port) for port in (self.port, self.server_address[1]))
            return response.replace(real, own)
        if key == DESCRIBE_CONFIGS and self.keeps_tombstones:
            return response.replace(b"delete.retention.ms\x0986400000", b"delete.retention.ms\x03-1")
        if key == API_VERSIONS and response[4:6] == b"\0\0":
            capped = bytearray(response)
            # The correlation id, the error code and the count precede entries of 7 bytes.
            for position in range(7, 7 * response[6], 7):
                api, _, newest = struct.unpack_from(">hhh", response, position)
                struct.pack_into(">h", capped, position + 4, self.versions.get(api, newest))
            return bytes(capped)
        return response


class Connection(StreamRequestHandler):
    server: Proxy

    def handle(self) -> None:
        with suppress(OSError), socket.create_connection((HOST, self.server.port)) as broker:
            responses = broker.makefile("rb")
            while request := self.rfile.read(int.from_bytes(self.rfile.read(4))):
                broker.sendall(len(request).to_bytes(4) + request)
                response = responses.read(int.from_bytes(responses.read(4)))
                response = self.server.rewrite(int.from_bytes(request[:2]), response)
                self.wfile.write(len(response).to_bytes(4) + response)
