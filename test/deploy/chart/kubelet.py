"""Stands in for the scheduler, kubelet, DNS and storage driver: runs the admitted pods and reports their status."""

import contextlib
import http.client
import os
import shutil
import signal
import threading
import time
import traceback
from pathlib import Path

from chart import api
from pods import Pod
from sandbox import GATEWAY, attach, in_background

HOSTS_BYTES = 4096
PREVIOUS_TAGS = ["0.1.0", "our-build"]


class Kubelet:
    def __init__(self, binaries):
        """`binaries` has the binary of each image tag."""
        self.binaries, self.directory, self.signal = binaries, Path.cwd(), signal.SIGTERM
        self.pods, self.addresses, self.wanted, self.job_log = {}, {}, {}, ""
        self.lock = threading.Lock()
        in_background(self.watch)

    def watch(self):
        seen = set()
        while True:
            items = {item["metadata"]["uid"]: item for item in api.get("pods")["items"]}
            self.wanted = {uid for uid, item in items.items() if "deletionTimestamp" not in item["metadata"]}
            for uid in self.wanted - seen:
                seen.add(uid)
                in_background(self.supervise, items[uid])
            time.sleep(1)

    def supervise(self, item):
        name, uid = item["metadata"]["name"], item["metadata"]["uid"]
        path = f"{api.CORE}/pods/{name}"
        try:
            api.request("POST", f"{path}/binding", {"metadata": {"name": name}, "target": {"name": "node"}})
            pod = self.start(item)
            self.monitor(pod, uid, path)
            status = pod.stop(self.signal) if pod.process.poll() is None else pod.process.returncode
            if not pod.probes:
                self.job_log = pod.log()
                report(path, "Failed" if status else "Succeeded", False)
        except AssertionError, OSError:
            traceback.print_exc()
        while uid in self.wanted:
            time.sleep(0.5)
        with self.lock:
            self.pods.pop(name, None)
            self.write_hosts()
        api.request("DELETE", path, {"gracePeriodSeconds": 0})

    def start(self, item):
        name, spec = item["metadata"]["name"], item["spec"]
        names = [name]
        if service := spec.get("subdomain"):
            names = [f"{name}.{service}.default.svc.cluster.local", service.removesuffix("-nodes"), name]
        pod = Pod(names, item["metadata"]["labels"], spec, api.data)
        image, _, tag = spec["containers"][0]["image"].partition(":")
        if image == "registry.k8s.io/kubectl":
            pod.create(self.directory, shutil.which("kubectl"))
            pod.mounts["/usr/local/bin/kubectl"] = shutil.which("kubectl")
            pod.environment |= {"KUBERNETES_SERVICE_HOST": GATEWAY, "KUBERNETES_SERVICE_PORT": "6443"}
        else:
            pod.create(self.directory, self.binaries[tag])
        if tag in PREVIOUS_TAGS:
            assert not any("command" in container for container in spec["containers"]), "that image has no shell"
            # That image set no variable, and its binary refuses this one.
            del pod.environment["VLTAVA_IMAGE_DATA_DIR"]
        for volume in spec["volumes"]:
            if "projected" in volume:
                pod.project(volume["name"], account_files(spec["serviceAccountName"]))
            if claim := volume.get("persistentVolumeClaim"):
                path = f"{api.CORE}/persistentvolumeclaims/{claim['claimName']}"
                capacity = api.get(path)["spec"]["resources"]["requests"]
                api.request("PATCH", f"{path}/status", {"status": {"phase": "Bound", "capacity": capacity}})
        with self.lock:
            if name not in self.addresses:
                self.addresses[name] = attach(name, len(self.addresses) + 2)
            self.pods[name] = pod
            self.write_hosts()
        pod.start()
        return pod

    def monitor(self, pod, uid, path):
        """Until the pod is deleted or exits. A broker that exits is not restarted, so that the test fails."""
        has_started, was_ready = False, None
        while uid in self.wanted and pod.process.poll() is None:
            # A volume keeps its content after the object is deleted.
            with contextlib.suppress(AssertionError):
                pod.refresh()
            has_started = has_started or bool(pod.probes) and passes(pod, pod.probes[0])
            is_ready = has_started and passes(pod, pod.probes[-1])
            if is_ready != was_ready:
                report(path, "Running", is_ready)
            was_ready = is_ready
            time.sleep(2 if is_ready else 1)
        report(path, "Running", False)

    def write_hosts(self):
        lines = ["127.0.0.1 localhost"]
        for name, pod in sorted(self.pods.items()):
            if pod.probes:
                external = [f"{short}.events.example.com" for short in pod.names[1:]]
                lines.append(" ".join([self.addresses[name], *pod.names, *external]))
        # In place and at a fixed length, because the pods have the file mounted and may be reading it.
        with open("/etc/hosts", "r+b") as hosts:
            os.pwrite(hosts.fileno(), "\n".join(lines).ljust(HOSTS_BYTES, "\n").encode(), 0)


def account_files(account):
    token = api.request("POST", f"{api.CORE}/serviceaccounts/{account}/token", {"spec": {}})["status"]["token"]
    return {"token": token, "namespace": "default", "ca.crt": api.CERTIFICATE.read_text()}


def passes(pod, probe):
    with contextlib.suppress(OSError, http.client.HTTPException):
        return pod.probe(probe) == 200
    return False


def report(path, phase, is_ready):
    ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": time.strftime("%FT%TZ", time.gmtime())}
    api.request("PATCH", f"{path}/status", {"status": {"phase": phase, "conditions": [ready]}})
