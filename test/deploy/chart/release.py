"""What a user does with the release `kafka`."""

import json
import re
import shlex
import signal
import time
from pathlib import Path

import yaml

from chart import api, manual
from sandbox import run

CHART = "packaging/helm/vltava"
RECORDS = [f"record-{number}" for number in range(200)]


def until(condition, what, seconds=240):
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(1)
    return result


def refused(message, action, *arguments, **options):
    try:
        action(*arguments, **options)
    except AssertionError as error:
        assert message in str(error), error
        return str(error)
    raise AssertionError(f"{arguments} {options} must be refused with: {message}")


class Release:
    def __init__(self, kubelet):
        self.kubelet, self.name, self.chart = kubelet, "kafka", CHART
        self.values = {"minReadySeconds": 0}

    def shell(self, command, **options):
        Path("values.yaml").write_text(json.dumps(self.values))
        if found := re.fullmatch(r"kubectl exec (\S+) -- (.*)", command):
            return self.kubelet.pods[found[1]].execute(shlex.split(found[2]), **options)
        return run("sh", "-ec", command, **options)

    def follow(self, heading):
        return [self.shell(command) for command in manual.commands(heading)][-1].strip()

    def upgrade(self, flags=""):
        return self.shell(f"helm upgrade --install kafka {self.chart} --values values.yaml {flags}")

    def render(self, flags=""):
        text = self.shell(f"helm template kafka {self.chart} --values values.yaml {flags}")
        return [item for item in yaml.safe_load_all(text) if item]

    def apply(self, objects, flags=""):
        return self.shell(f"kubectl apply --filename - {flags}", input=yaml.safe_dump_all(objects))

    def sync(self, flags=""):
        """As Argo CD: renders without lookups, and runs the upgrade hook first, even before the installation."""
        objects = self.render(f"--api-versions apps/v1/StatefulSet {flags}")
        [hook] = [
            it for it in objects if "pre-upgrade" in it["metadata"].get("annotations", {}).get("helm.sh/hook", "")
        ]
        self.shell(f"kubectl delete job {hook['metadata']['name']} --ignore-not-found")
        self.apply([hook])
        self.await_job(hook["metadata"]["name"])
        self.apply([item for item in objects if item is not hook])

    def await_job(self, name):
        path = f"/apis/batch/v1/namespaces/default/jobs/{name}"
        outcome = until(lambda: api.get(path)["status"].keys() & {"succeeded", "failed"}, name)
        assert outcome == {"succeeded"}, self.kubelet.job_log

    def statefulset(self):
        return api.get(f"/apis/apps/v1/namespaces/default/statefulsets/{self.name}")

    def await_pods(self, count):
        def is_settled():
            found = self.statefulset()
            counts = {found["status"].get(key, 0) for key in ["replicas", "readyReplicas", "updatedReplicas"]}
            return counts == {count} and found["status"].get("observedGeneration") == found["metadata"]["generation"]

        until(is_settled, f"{count} ready pods")

    def await_sizes(self, *sizes):
        def current():
            return [it["spec"]["resources"]["requests"]["storage"] for it in api.get("persistentvolumeclaims")["items"]]

        until(lambda: current() == list(sizes), f"claims of {sizes}")

    def processes(self):
        return {name: pod.process.pid for name, pod in self.kubelet.pods.items() if pod.probes}

    def vltava(self, command, flags="--command-config /etc/vltava/config/client.properties", **options):
        return self.shell(f"kubectl exec {self.name}-0 -- vltava {command} {flags}", **options)

    def await_brokers(self, count):
        self.await_pods(count)
        until(lambda: len(json.loads(self.vltava("broker list --json"))) == count, f"{count} registered brokers")

    def fill(self, topic, copies, **options):
        config = f"--replication-factor {copies} --config min.insync.replicas={min(copies, 2)}"
        self.vltava(f"topic create {topic} --partitions 10 {config}", **options)
        self.write(topic, **options)

    def write(self, topic, **options):
        for partition in range(10):
            self.vltava(f"produce {topic} --partition {partition}", input="\n".join(RECORDS[partition::10]), **options)

    def verify(self, topic, times=1):
        assert sorted(self.vltava(f"consume {topic} --from-beginning --exit-at-end").split()) == sorted(RECORDS * times)

    def remove(self):
        self.kubelet.signal = signal.SIGKILL
        kinds = "statefulsets,jobs,services,configmaps,secrets,pvc,pdb,networkpolicies,roles,rolebindings,sa"
        kinds += ",certificates,servicemonitors,validatingadmissionpolicies,validatingadmissionpolicybindings"
        self.shell(f"kubectl delete {kinds} --all --wait=false")
        until(lambda: not api.get("pods")["items"] and not api.get("persistentvolumeclaims")["items"], "the deletion")
        self.kubelet.signal = signal.SIGTERM
