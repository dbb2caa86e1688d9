"""Installs and upgrades the chart on a real API server. `test/deploy/run --chart` starts it in its own namespaces."""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
import time
import traceback
from pathlib import Path

import yaml

import credentials
from chart import api, operators, scenarios
from chart.kubelet import PREVIOUS_TAGS, Kubelet
from chart.release import Release
from formats import CHART
from sandbox import CACHE, REPOSITORY, connect, run

PREVIOUS_COMMIT = "574ba19a"


def check(scenario, kubelet):
    name, began, release = scenario.__name__, time.monotonic(), Release(kubelet)
    kubelet.directory = Path(name).resolve()
    kubelet.directory.mkdir()
    try:
        scenario(release)
    except AssertionError, OSError, subprocess.TimeoutExpired:
        print(f"FAILED {name}: {traceback.format_exc()}", flush=True)
        return False
    finally:
        release.remove()
    print(f"ok {name} ({time.monotonic() - began:.0f} s)", flush=True)
    return True


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", default=[""], help="only scenarios whose name contains one of these")
    parser.add_argument("--binary", type=os.path.abspath, default=REPOSITORY / "target/debug/vltava")
    options = parser.parse_args()
    available = scenarios.ALL + ([operators.strimzi] if "STRIMZI" in os.environ else [])
    chosen = [it for it in available if any(part in it.__name__ for part in options.names)]
    assert chosen, "no scenario has such a name"
    assert os.getpid() == 1, "start it with test/deploy/run --chart"
    credentials.generate()
    workspace = Path(tempfile.mkdtemp(prefix="chart-", dir=CACHE))
    os.chdir(workspace)
    shutil.copytree(CHART, "packaging/helm/vltava")
    archive = workspace / "previous.tar"
    run("git", "archive", "--prefix=previous/", "--output", archive, PREVIOUS_COMMIT, "packaging/helm", cwd=REPOSITORY)
    run("tar", "--extract", "--file", archive)
    connect([], workspace)
    api.start()
    version = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
    kubelet = Kubelet(dict.fromkeys([version, *PREVIOUS_TAGS], options.binary))
    passed = [check(scenario, kubelet) for scenario in chosen]
    if all(passed):
        shutil.rmtree(workspace, ignore_errors=True)
    else:
        print(f"logs and data are in {workspace}")
    print(f"{sum(passed)} passed, {len(passed) - sum(passed)} failed")
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
