"""The time until a restored cluster serves group offsets, after a week of uploads."""

import contextlib
import shutil
import time

from harness import BenchError, output_of
from harness.trial import Group, Trial
from scenarios.tiered import wait

# A week at the default interval, with a commit every five seconds.
UPLOADS = 7 * 24 * 12
COMMITS_PER_UPLOAD = 60
WRITES_PER_UPLOAD = 3
DELAY_SECONDS = 0.02
SETTINGS = {"vltava.remote.upload.interval.ms": 30, "log.retention.check.interval.ms": 10}


def week_of_commits(trial: Trial) -> None:
    topic, proxy, cluster = trial.topic(COMMITS_PER_UPLOAD), trial.bucket.proxy, trial.cluster
    proxy.delay_seconds = 0
    for _ in range(trial.count(UPLOADS)):
        commit(trial, topic.name)
    cluster.stop()
    trial.record("data objects", sum(key.endswith(".log") for key in trial.bucket.object_keys()))

    node, proxy.delay_seconds = cluster.nodes[0], DELAY_SECONDS
    binary, _, *options = cluster.commands[node]
    shutil.rmtree(node.directory / "data")
    start = time.monotonic()
    output_of(binary, "restore", *options, "--replace")
    trial.record("restore command, s", time.monotonic() - start)
    cluster.start()
    cluster.wait_until_listening()
    wait("the group's offsets", lambda: has_offsets(trial, topic.name))
    trial.record("until the offsets are served, s", time.monotonic() - start)


def commit(trial: Trial, topic: str) -> None:
    methods = trial.bucket.proxy.methods
    before = len(methods)
    trial.cli("group", "reset-offsets", "readers", topic, "--to-earliest", "--execute")
    wait("the upload", lambda: methods[before:].count("PUT") >= WRITES_PER_UPLOAD)


def has_offsets(trial: Trial, topic: str) -> bool:
    with contextlib.suppress(BenchError):
        return topic in trial.cli("group", "describe", "readers")
    return False


GROUPS = [Group("restore", {"restore-week": week_of_commits}, settings=SETTINGS, has_bucket=True)]
