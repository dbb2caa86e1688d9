"""Runs a pod's containers as processes, and updates their ConfigMaps and Secrets as the kubelet does."""

import re
import shutil
import signal
import tempfile
from pathlib import Path

from sandbox import Container


class Pod(Container):
    """The first container, which starts and stops the others. `source` returns the data of a ConfigMap or Secret."""

    def __init__(self, names, labels, spec, source):
        self.names, self.labels, self.spec, self.source, self.projected = names, labels, spec, source, {}
        first, *others = spec["containers"]
        super().__init__(**self.describe(first))
        self.sidecars = [Container(**self.describe(item)) for item in others]
        self.initializers = [Container(**self.describe(item)) for item in spec.get("initContainers", [])]

    def describe(self, container):
        def expand(text):
            return re.sub(r"\$\$|\$\((\w+)\)", lambda it: environment.get(it[1], it[0]) if it[1] else "$", text)

        fields = {f"metadata.labels['{key}']": value for key, value in self.labels.items()}
        fields["metadata.name"] = self.names[-1]
        environment = {}
        for variable in container.get("env", []):
            match variable.get("valueFrom"):
                case {"fieldRef": reference}:
                    environment[variable["name"]] = fields[reference["fieldPath"]]
                case {"secretKeyRef": reference}:
                    if data := self.read("Secret", reference):
                        environment[variable["name"]] = data[reference["key"]]
                case _:
                    environment[variable["name"]] = expand(variable.get("value", ""))
        ports = {port["name"]: port["containerPort"] for port in container.get("ports", [])}
        kinds = [kind for kind in ["startupProbe", "livenessProbe", "readinessProbe"] if kind in container]
        probes = [container[kind].get("exec") or container[kind]["httpGet"] for kind in kinds]
        return {
            "names": self.names,
            "image": "minimal",
            "entrypoint": [expand(word) for word in container.get("command", [])],
            "command": [expand(word) for word in container.get("args", [])],
            "environment": environment,
            "probes": [probe.get("command") or (ports[probe["port"]], probe["path"]) for probe in probes],
            "writable": [],
        }

    def read(self, kind, reference):
        data = self.source(kind, reference.get("name") or reference["secretName"])
        assert data is not None or reference.get("optional"), f"no {kind} {reference}"
        return data or {}

    def create(self, directory, binary):
        self.directory = Path(tempfile.mkdtemp(prefix=f"{self.names[-1]}-volumes-", dir=directory))
        for volume in self.spec.get("volumes", []):
            if "persistentVolumeClaim" not in volume:
                (self.directory / volume["name"]).mkdir()
        self.refresh()
        specs = self.spec["containers"] + self.spec.get("initContainers", [])
        for container, spec in zip([self, *self.sidecars, *self.initializers], specs, strict=True):
            for mount in spec.get("volumeMounts", []):
                if (path := self.directory / mount["name"]).exists():
                    (container.mounts if mount.get("readOnly") else container.volumes)[mount["mountPath"]] = path
                else:
                    # A claim is in the root directory, which outlives the pod.
                    container.writable.append(mount["mountPath"])
            Container.create(container, directory, binary)
            container.log_file = directory / f"{self.names[-1]}-{spec['name']}.log"

    def refresh(self):
        for volume in self.spec.get("volumes", []):
            for key, kind in [("secret", "Secret"), ("configMap", "ConfigMap")]:
                if key in volume:
                    self.project(volume["name"], self.read(kind, volume[key]))

    def project(self, name, data):
        """Writes a new directory, swaps the ..data link to it, and deletes the previous one."""
        if self.projected.get(name) == data:
            return
        volume = self.directory / name
        previous, current = (volume / "..data").resolve(), Path(tempfile.mkdtemp(prefix="..", dir=volume))
        for key, content in data.items():
            (current / key).write_text(content)
        (volume / "..data_tmp").symlink_to(current.name)
        (volume / "..data_tmp").rename(volume / "..data")
        for key in data:
            if not (volume / key).is_symlink():
                (volume / key).symlink_to(f"..data/{key}")
        if name in self.projected:
            shutil.rmtree(previous)
        self.projected[name] = data

    def start(self):
        for container in self.initializers:
            container.start()
            assert container.process.wait(60) == 0, container.log()
        for container in self.sidecars:
            container.start()
        super().start()

    def stop(self, number=signal.SIGTERM):
        return max([*(container.stop(number) for container in self.sidecars), super().stop(number)])
