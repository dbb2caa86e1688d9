"""The cost of TLS and of authorization."""

import ssl
import struct
import time
from functools import partial

from harness import BenchError
from harness.load import Result
from harness.trial import Group, Trial
from scenarios import throughput

# Codes of the Kafka protocol.
CREATE_ACLS, TOPIC, LITERAL, PREFIXED, ALL, ALLOW = 30, 2, 3, 4, 2, 3


def produce(trial: Trial) -> None:
    throughput.warm_up(trial)
    throughput.produce(trial, properties=throughput.ACKS_1)


def consume(trial: Trial) -> None:
    load = throughput.prepare_consumer(trial, 1024)
    trial.warm_up(load, "bytes")
    throughput.record(trial, trial.measure(load))


def handshakes(trial: Trial) -> None:
    context = ssl.create_default_context(cafile=str(trial.cluster.client_properties["ssl.ca.location"]))

    def connect(count: int) -> Result:
        start = time.monotonic()
        for _ in range(count):
            with trial.cluster.connect() as connection:
                context.wrap_socket(connection, server_hostname="127.0.0.1").close()
        return {"connections": count, "seconds": time.monotonic() - start}

    trial.warm_up(partial(connect, 200), "connections")
    result = trial.measure(partial(connect, trial.count(2000)))
    trial.record("CPU per connection, ms", result["cpu"] / result["connections"] * 1e3)
    trial.record("connections/s", result["connections"] / result["seconds"])


def produce_with_acls(trial: Trial, others: int) -> None:
    """One ACL allows the write. Half of the others are for other topics, and half match it but name other users."""
    topic = trial.topic(16, f"bench-{trial.scenario}-{trial.round}")
    acls = [acl("bench", PREFIXED, "*")]
    for index in range(others // 2):
        acls.append(acl(f"topic-{index}", LITERAL, f"user-{index % 100}"))
        acls.append(acl(topic.name[: index % 5 + 1], PREFIXED, f"user-{index}"))
    for start in range(0, len(acls), 1000):
        create_acls(trial, acls[start : start + 1000])
    produce(trial)


def acl(topic: str, pattern: int, user: str) -> bytes:
    def string(text: str) -> bytes:
        return struct.pack(">h", len(text)) + text.encode()

    resource = bytes([TOPIC]) + string(topic) + bytes([pattern])
    return resource + string(f"User:{user}") + string("*") + bytes([ALL, ALLOW])


def create_acls(trial: Trial, acls: list[bytes]) -> None:
    """Sends CreateAcls version 1, which the rdkafka crate does not offer."""
    request = struct.pack(">hhihi", CREATE_ACLS, 1, 0, 0, len(acls)) + b"".join(acls)
    with trial.cluster.connect() as connection, connection.makefile("rb") as response:
        connection.sendall(struct.pack(">i", len(request)) + request)
        # Size, correlation id, throttle time and number of results.
        if len(response.read(16)) < 16:
            raise BenchError("failed to create ACLs: the broker closed the connection")
        for _ in acls:
            code, length = struct.unpack(">hh", response.read(4))
            message = response.read(max(0, length)).decode()
            if code:
                raise BenchError(f"failed to create ACLs: error {code}: {message}")


GROUPS = [
    Group("tls", {"produce-1k-tls": produce, "consume-1k-tls": consume, "new-tls-connections": handshakes}, tls=True),
    Group(
        "acls",
        {
            "produce-1k-1-rule": partial(produce_with_acls, others=0),
            "produce-1k-10001-rules": partial(produce_with_acls, others=10_000),
        },
        settings={
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found": "true",
        },
    ),
]
