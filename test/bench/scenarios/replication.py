"""Three brokers with replication factor 3 and min.insync.replicas=2."""

import time

from harness.load import IDEMPOTENT, Load, Topic
from harness.systems import Kafka
from harness.trial import Group, Trial
from scenarios import latency, throughput

# Short backoffs, so that the cluster's failover is measured rather than the client's patience.
FAILOVER_CLIENT = {
    **IDEMPOTENT,
    "linger.ms": 0,
    "reconnect.backoff.ms": 10,
    "reconnect.backoff.max.ms": 100,
    "retry.backoff.ms": 20,
    "retry.backoff.max.ms": 100,
    "topic.metadata.refresh.fast.interval.ms": 50,
    "socket.connection.setup.timeout.ms": 1000,
}


def warm_up(trial: Trial) -> None:
    trial.topic(1)
    trial.warm_up(throughput.bulk(trial.topic(16), trial.seconds(2)), "bytes")


def produce(trial: Trial) -> None:
    throughput.produce_to_partitions(trial, 16)
    trial.record("RSS, MiB", trial.cluster.memory_mib())


def warm_up_small_writes(trial: Trial) -> None:
    """Three JVMs on one core need about a minute of such load to compile its paths."""
    trial.run(latency.fixed_rate(trial, trial.topic(1), rate=1000, seconds=10 * trial.warm_up_seconds))


def light_load(trial: Trial) -> None:
    latency.record(trial, trial.measure(latency.fixed_rate(trial, trial.topic(1), rate=50, seconds=42)))


def failover(trial: Trial) -> None:
    """Leaves the cluster without one node until its next round, so it must be the last scenario of its group."""
    if isinstance(trial.system, Kafka) and Topic("bench-16", 16) in trial.topics:
        # The killed node would spend its restart on recovering these gigabytes.
        trial.delete(trial.topic(16))
    trial.cluster.start()
    trial.cluster.wait_until_listening()
    # A restarted node leads no partition of an older topic.
    topic = trial.topic(6, f"failover-{trial.round}")
    leaders = trial.run(Load("leaders", topic))
    victim = trial.cluster.nodes[int(leaders["0"]) - 1]
    with trial.start(Load("failover", topic, FAILOVER_CLIENT, rate=50, seconds=4 + trial.seconds(4))) as client:
        time.sleep(3)
        killed = time.monotonic()
        trial.cluster.processes[victim].kill()
        # Only records sent after the signal count: the old leader may have acknowledged earlier ones.
        next_acks = client.result(str(time.monotonic()))
    trial.cluster.kill(victim)
    delays: dict[bool, list[float]] = {True: [], False: []}
    for partition, received in next_acks.items():
        delays[leaders[partition] == victim.id].append((received - killed) * 1e3)
    trial.record("kill -9 to next ack, ms", max(delays[True]))
    trial.record("next ack of other partitions, ms", max(delays[False], default=0))


def healing(trial: Trial) -> None:
    """One of four brokers is lost with its 1.5 GB of replicas. Both samples are taken on the other three."""
    history, live = Topic("history", 16), Topic("live", 1)
    # This waits until all brokers can get replicas.
    trial.delete(trial.topic(1))
    for topic in (history, live):
        trial.run(Load("create", topic, replicas=3))
    trial.run(throughput.bulk(history, trial.seconds(60), trial.count(2_000_000_000 // 1024)))
    trial.cluster.kill(trial.cluster.nodes[-1])
    # The consumer fails if its bootstrap servers or the metadata still list that broker.
    running = (f"127.0.0.1:{node.port}" for node in trial.cluster.nodes[:-1])
    trial.cluster.client_properties["bootstrap.servers"] = ",".join(running)
    time.sleep(3)
    load = latency.fixed_rate(trial, live, rate=1000, seconds=9)
    trial.run(load)
    trial.record("p99 before, ms", trial.measure(load)["p99"])
    before, start = trial.cluster.disk_bytes(history.name), time.monotonic()
    trial.cli("config", "alter", "--broker", "default", "vltava.healing.delay.ms=1000")
    trial.record("p99 while healing, ms", trial.measure(load)["p99"])
    copied = trial.cluster.disk_bytes(history.name) - before
    trial.record("copied, MB/s", copied / 1e6 / (time.monotonic() - start))


GROUPS = [
    Group("healing", {"e2e-1k-healing": healing}, nodes=4),
    Group(
        "cluster",
        {"rf3-produce-1k": produce, "rf3-e2e-1k-1000rps": latency.end_to_end, "rf3-failover": failover},
        warm_up,
        nodes=3,
    ),
    Group("light-load", {"rf3-e2e-1k-50rps": light_load}, warm_up_small_writes, nodes=3),
]
