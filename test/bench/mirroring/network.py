"""A long link inside the benchmark's network namespace, for kernels with or without netem.

Packets for FAR leave through a TUN device, and return after a delay with their addresses swapped. A server on NEAR
therefore appears at FAR. Unlike a TCP proxy, this delays acknowledgements too, so socket buffers limit the throughput.
"""

import fcntl
import multiprocessing
import os
import select
import socket
import struct
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from harness import output_of

NEAR, FAR = "192.0.2.1", "192.0.2.2"
ONE_WAY_SECONDS = 0.040
DEVICE = "long"
# From linux/if_tun.h. With segmentation offload, one read returns up to 64 KiB of a stream, after a virtio header.
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR = 0x1, 0x1000, 0x4000
TUN_F_CSUM, TUN_F_TSO4 = 0x1, 0x2
IP_HEADER = 10
SOURCE, DESTINATION = slice(IP_HEADER + 12, IP_HEADER + 16), slice(IP_HEADER + 16, IP_HEADER + 20)


@contextmanager
def running() -> Iterator[None]:
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
    fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
    output_of("ip", "link", "set", "lo", "up")
    output_of("ip", "address", "add", NEAR, "peer", FAR, "dev", DEVICE)
    output_of("ip", "link", "set", DEVICE, "txqueuelen", 10_000, "up")
    output_of("ip", "route", "replace", FAR, "dev", DEVICE, "congctl", "cubic")
    relay = multiprocessing.get_context("fork").Process(target=reflect, args=(device,))
    relay.start()
    os.close(device)
    try:
        yield
    finally:
        relay.kill()
        relay.join()


def reflect(device: int) -> None:
    delayed: deque[tuple[float, bytearray]] = deque()
    while True:
        select.select([device], [], [], max(0, delayed[0][0] - time.monotonic()) if delayed else None)
        with suppress(BlockingIOError):
            for _ in range(64):
                packet = bytearray(os.read(device, 66_000))
                if packet[IP_HEADER] >> 4 == 4:
                    # The checksums are sums, so they stay valid.
                    packet[SOURCE], packet[DESTINATION] = packet[DESTINATION], packet[SOURCE]
                    delayed.append((time.monotonic() + ONE_WAY_SECONDS, packet))
        while delayed and delayed[0][0] <= time.monotonic():
            os.write(device, delayed.popleft()[1])


def round_trip_ms() -> float:
    with socket.create_server((NEAR, 0)) as server, socket.socket() as client:
        start = time.monotonic()
        client.connect((FAR, server.getsockname()[1]))
        return (time.monotonic() - start) * 1e3
