"""Starts each deployment on Vltava and compares the result with the one recorded from Apache Kafka."""

import argparse
import hashlib
import json
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import yaml

import credentials
import formats
import oracle
from sandbox import CACHE, REPOSITORY, run

HERE = Path(__file__).resolve().parent
RECORDED = HERE / "kafka.json"
ISOLATED = ["unshare", "--map-root-user", "--net", "--pid", "--kill-child", "--mount-proc"]
INVALID_VALUES = [
    ({"commonLabels": {"app.kubernetes.io/name": "a"}}, "remove it from commonLabels"),
    ({"config": {"vltava.http.listen": "https://:19092"}}, "the probes use plain HTTP"),
    ({"extraEnv": [{"name": "VLTAVA_HTTP_PASSWORD"}], "serviceMonitor": {"enabled": True}}, "Prometheus needs"),
    ({"extraEnv": [{"name": "VLTAVA_SUPER_USERS", "value": "User:a"}], "auth": {"existingSecret": "a"}}, "would drop"),
    ({"replicas": 1}, "replicas must be at least"),
    ({"tls": {"clientAuth": "required"}}, "needs tls.existingSecret"),
    ({"auth": {"existingsecret": "kafka-auth"}}, "existingsecret"),
    ({"rack": {"names": ["a"]}}, "a name for each replica"),
    ({"rack": {"fromZone": True}}, "needs Kubernetes 1.35"),
    ({"extraEnv": [{"name": "VLTAVA_NODE_ID", "value": "7"}]}, "the index of its pod"),
    ({"rack": {"names": ["a", "b", "c"]}, "config": {"broker.rack": "d"}}, "excludes rack.names"),
    ({"config": {"log.dir": "/data"}}, "use log.dirs"),
    ({"config": {"vltava.maintenance.wait.ms": 1}}, "use maintenanceWaitSeconds"),
    ({"external": {"enabled": True, "domain": "a.test"}, "tls": {"existingSecret": "a"}}, "external.allowInsecure"),
    ({"schemaRegistry": {"enabled": True}}, "schemaRegistry.allowInsecure"),
    ({"image": {"tag": "latest"}, "tls": {"existingSecret": "a"}}, "set image.shell"),
]


def deployments():
    for path in sorted(HERE.glob("deployments/*.yaml")):
        for name, deployment in yaml.safe_load(path.read_text()).items():
            if name != "shared":
                yield f"{path.stem}-{name}", deployment


def fingerprint(deployment):
    inputs = [formats.load(deployment.get(key)) for key in ["nodes", "compose", "clients", "observe"]]
    return hashlib.sha256(json.dumps(inputs, sort_keys=True).encode()).hexdigest()[:12]


def expectation(deployment, recorded):
    if "expect" in deployment:
        return deployment["expect"]
    expected, differs = dict(recorded), dict(deployment.get("differs", {}))
    assert expected.pop("input", None) == fingerprint(deployment), "new or changed: record it with --kafka"
    assert not differs or differs.pop("reason", None), "a difference needs a reason"
    assert not differs.items() & expected.items(), "a listed difference is what Kafka does too"
    return differs if "start" in differs else expected | differs


def check(name, deployment, options, workspace, recorded):
    directory, began = workspace / name, time.monotonic()
    directory.mkdir()
    request = {"deployment": deployment, "directory": directory, "binary": options.binary, "kafka": options.kafka}
    try:
        seen = json.loads(run(*ISOLATED, sys.executable, HERE / "trial.py", input=json.dumps(request, default=str)))
        if options.kafka:
            recorded[name] = {"input": fingerprint(deployment)} | seen
        else:
            expected = expectation(deployment, recorded.get(name, {}))
            keys = ["start"] if seen["start"] != expected["start"] else seen | expected
            pairs = [(key, seen.get(key), expected.get(key)) for key in keys]
            assert seen == expected, "; ".join(f"{key}: {got}, not {want}" for key, got, want in pairs if got != want)
    except (AssertionError, subprocess.TimeoutExpired) as error:
        logs = [f"  {log.name}: {log.read_text(errors='replace')[-700:]}" for log in directory.glob("*.log")]
        print(f"FAILED {name}: {str(error)[-700:]}", *logs, sep="\n", flush=True)
        return False
    print(f"ok {name} ({time.monotonic() - began:.1f} s)", flush=True)
    return True


def check_invalid_values():
    for values, message in INVALID_VALUES:
        try:
            output = formats.helm("template kafka", values, "1.30.0")
        except AssertionError as error:
            output = str(error)
        assert message in output, f"the chart must refuse {values}: {output}"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", default=[""], help="only deployments whose name contains one of these")
    parser.add_argument("--binary", type=lambda path: Path(path).resolve(), default=REPOSITORY / "target/debug/vltava")
    parser.add_argument("--kafka", action="store_true", help="run Kafka instead, and update kafka.json")
    parser.add_argument("--keep", action="store_true", help="keep the logs and data of a run that passes")
    parser.add_argument("--jobs", type=int, default=4)
    options = parser.parse_args()
    chosen = [(name, item) for name, item in deployments() if any(part in name for part in options.names)]
    if options.kafka:
        chosen = [(name, item) for name, item in chosen if "expect" not in item]
        oracle.compile_launcher()
    assert chosen, "no deployment has such a name"
    credentials.generate()
    check_invalid_values()
    workspace, recorded = Path(tempfile.mkdtemp(prefix="run-", dir=CACHE)), json.loads(RECORDED.read_text())
    (workspace / "image").mkdir()
    run(REPOSITORY / "packaging/image/install.sh", workspace / "image")
    with ThreadPoolExecutor(options.jobs) as pool:
        passed = list(pool.map(lambda pair: check(*pair, options, workspace, recorded), chosen))
    if options.kafka:
        current = {name: recorded[name] for name, _ in deployments() if name in recorded}
        RECORDED.write_text(json.dumps(current, indent=2) + "\n")
    if all(passed) and not options.keep:
        shutil.rmtree(workspace)
    else:
        print(f"logs and data are in {workspace}")
    print(f"{sum(passed)} passed, {len(passed) - sum(passed)} failed")
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
