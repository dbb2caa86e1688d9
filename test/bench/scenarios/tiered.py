"""Tiered storage on a bucket with added latency: cold reads, their effect on live traffic, memory and broker replacement."""

import json
import shutil
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from harness import BenchError, machine
from harness.bucket import yield_processor
from harness.load import CONSUMER, Load, Topic
from harness.trial import Group, Trial
from scenarios import latency, throughput

RECORD_BYTES = 1024
SEGMENT_BYTES = 32 << 20
PARALLEL_DOWNLOADS = 16
LIVE_SECONDS = 14
WAIT_SECONDS_MAX = 180
SETTINGS = {
    "log.initial.task.delay.ms": 0,
    "log.retention.check.interval.ms": 500,
    "log.segment.delete.delay.ms": 100,
    # The default would hold the whole small history, and its reads would not be cold twice.
    "vltava.remote.cache.bytes": 128 << 20,
}


def history(trial: Trial, megabytes: int) -> None:
    """Each size has its own cluster, so that memory is comparable."""
    records = max(trial.count(megabytes * 1_000_000), 2 * SEGMENT_BYTES) // RECORD_BYTES
    topic = trial.topic(1, "history")
    remote_records = fill(trial, topic, records)
    record_memory(trial, "writing")

    keys = [key for key in trial.bucket.object_keys() if key.endswith(".log")]
    download = trial.bucket.download(keys, PARALLEL_DOWNLOADS)
    properties = {**CONSUMER, "queued.max.messages.kbytes": 131072, "fetch.queue.backoff.ms": 10}
    consume = partial(Load, "consume", topic, properties, records=remote_records)
    before = len(trial.bucket.proxy.methods)
    cold = trial.measure(consume(seconds=WAIT_SECONDS_MAX))
    if cold["records"] < remote_records:
        raise BenchError(f"the cold consumer read only {cold['records']} of {remote_records} records")
    trial.record("parallel download, MB/s", download / 1e6)
    trial.record("cold consumer, MB/s", cold["bytes"] / cold["seconds"] / 1e6)
    trial.record("cold consumer, % of the download", cold["bytes"] / cold["seconds"] / download * 100)
    trial.record("cold consumer, broker CPU, s/GB", cold["cpu"] / cold["bytes"] * 1e9)
    trial.record("bucket requests per GB read", (len(trial.bucket.proxy.methods) - before) / cold["bytes"] * 1e9)
    record_memory(trial, "reading")

    live_latency(trial, consume(seconds=LIVE_SECONDS), keys)
    replace_broker(trial, topic)


def fill(trial: Trial, topic: Topic, records: int) -> int:
    """Returns the number of records that are only in the bucket."""
    configs = ["remote.storage.enable=true", f"segment.bytes={SEGMENT_BYTES}", "local.retention.bytes=1"]
    trial.cli("topic", "alter", topic.name, *(word for config in configs for word in ("--config", config)))
    before = len(trial.bucket.proxy.methods)
    trial.measure(throughput.bulk(topic, WAIT_SECONDS_MAX, records, RECORD_BYTES))
    wait("the uploads", lambda: local_start(trial, topic) >= records - SEGMENT_BYTES // RECORD_BYTES)
    remote_records, methods = local_start(trial, topic), trial.bucket.proxy.methods[before:]
    gigabytes = remote_records * RECORD_BYTES / 1e9
    trial.record("bucket requests per GB written", len(methods) / gigabytes)
    trial.record("of those, PUT", methods.count("PUT") / gigabytes)
    return remote_records


def local_start(trial: Trial, topic: Topic) -> int:
    offsets = json.loads(trial.cli("topic", "offsets", topic.name, "--time", "earliest-local", "--json"))
    return int(offsets[0]["offset"])


def record_memory(trial: Trial, activity: str) -> None:
    peaks = (machine.memory_mib(f"{process.pid}/status", "VmHWM") for process in trial.cluster.processes.values())
    trial.record(f"peak RSS of a broker {activity}, MiB", max(peaks))


def live_latency(trial: Trial, consume: Load, keys: list[str]) -> None:
    """Every broker leads a live partition. The plain download shows the delay that the busy machine causes by itself."""
    live = latency.fixed_rate(trial, trial.topic(3, "live"), rate=1000, seconds=LIVE_SECONDS)
    trial.record("live p99 alone, ms", trial.measure(live)["p99"])
    loads: dict[str, Callable[[], object]] = {
        "a plain download": partial(trial.bucket.download, keys, PARALLEL_DOWNLOADS),
        "a cold consumer": partial(trial.run, consume),
    }
    for name, load in loads.items():
        with ThreadPoolExecutor(1) as pool, ThreadPoolExecutor(1, initializer=yield_processor) as background:
            measured = pool.submit(trial.run, live)
            while not measured.done():
                background.submit(load).result()
        trial.record(f"live p99 beside {name}, ms", measured.result()["p99"])


def replace_broker(trial: Trial, topic: Topic) -> None:
    """Times a node with an empty directory from its launch until it is in the ISR of the history."""
    cluster = trial.cluster
    node = cluster.nodes[int(trial.run(Load("leaders", topic))["0"]) % len(cluster.nodes)]
    cluster.processes[node].terminate()
    cluster.processes.pop(node).wait(WAIT_SECONDS_MAX)
    shutil.rmtree(node.directory / "data")
    wait("the ISR to shrink", lambda: isr_size(trial, topic) < len(cluster.nodes))
    launched = cluster.start()
    wait("the ISR to grow", lambda: isr_size(trial, topic) == len(cluster.nodes))
    trial.record("replace a broker, ms", (time.monotonic() - launched) * 1e3)
    copied = sum(path.stat().st_size for path in machine.files(node.directory, f"{topic.name}-0/*.log"))
    trial.record("replace a broker, MB copied", copied / 1e6)


def isr_size(trial: Trial, topic: Topic) -> int:
    return len(json.loads(trial.cli("topic", "describe", topic.name, "--json"))["partitions"][0]["isr"])


def wait(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not condition():
        if time.monotonic() > deadline:
            raise BenchError(f"timed out waiting for {what}")
        time.sleep(0.1)


GROUPS = [
    Group("tiered", {name: partial(history, megabytes=megabytes)}, nodes=3, settings=SETTINGS, has_bucket=True)
    for name, megabytes in [("tiered-1x", 200), ("tiered-10x", 2000)]
]
