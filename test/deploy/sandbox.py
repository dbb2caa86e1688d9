"""Runs a container's command as a process with its own root directory, host name and network namespace.

The caller is already in private user, mount, PID and network namespaces, so no packet or process leaves a deployment.
"""

import contextlib
import http.client
import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
CACHE = REPOSITORY / "target/deploy"
JARS = REPOSITORY / "target/foreign/java/jars"
GATEWAY = "10.99.0.1"
TOOLS = ["sh", "bash", "env", "ls", "grep", "sleep", "sed", "hostname", "cat", "mv", "getent", "cut", "tr", "paste"]


def run(*command, **options):
    result = subprocess.run(command, capture_output=True, text=True, timeout=300, check=False, **options)
    assert result.returncode == 0, f"{command}: {result.stdout}{result.stderr}"
    return result.stdout


def wait_for(condition, seconds):
    deadline = time.monotonic() + seconds
    while not (result := condition()) and time.monotonic() < deadline:
        time.sleep(0.1)
    return result


def dockerfile_stage(name):
    """The last argument of each instruction in a stage of the Dockerfile, or in its base. ENV accumulates."""
    stages, stage = {}, {}
    for line in (REPOSITORY / "packaging/Dockerfile").read_text().replace("\\\n", " ").splitlines():
        instruction, _, argument = line.partition(" ")
        if instruction == "FROM":
            *_, base, _, own = argument.split()
            stage = stages[own] = dict(stages.get(base, {}))
        stage[instruction] = f"{stage.get('ENV', '')} {argument}" if instruction == "ENV" else argument
    return stages[name]


@dataclass
class Container:
    names: list
    """Its DNS names: the canonical one first, the host name last."""
    image: str
    command: list | None = None
    environment: dict = field(default_factory=dict)
    files: dict = field(default_factory=dict)
    mounts: dict = field(default_factory=dict)
    ports: dict = field(default_factory=dict)
    healthcheck: list | None = None
    probes: list = field(default_factory=list)
    writable: list | None = None
    """If set, the rest of the file system is read-only."""
    volumes: dict = field(default_factory=dict)
    """Like mounts, but writable."""
    entrypoint: list | None = None
    kafka: dict = field(default_factory=dict)
    """What the same node needs when it runs Kafka."""

    def create(self, directory, binary):
        self.root, self.log_file = directory / self.names[-1], directory / f"{self.names[-1]}.log"
        self.stage = dockerfile_stage(self.image)
        if self.image == "minimal":
            self.mounts["/vltava"] = binary
            if not self.probes:
                self.healthcheck = json.loads(self.stage["HEALTHCHECK"].partition(" CMD ")[2])
        else:
            shutil.copytree(directory.parent / "image", self.root, symlinks=True)
        self.mounts |= {"/usr/local/bin/vltava": binary, "/host": "/usr/bin"}
        if not (self.root / "bin").is_symlink():
            (self.root / "usr/bin").mkdir(parents=True, exist_ok=True)
            (self.root / "bin").symlink_to("usr/bin")
            for tool in TOOLS:
                (self.root / "usr/bin" / tool).symlink_to(f"/host/{tool}")
            (self.root / "usr/bin/nc").symlink_to("/host/nc.openbsd")
        self.environment = dict(pair.split("=", 1) for pair in shlex.split(self.stage["ENV"])) | self.environment
        for path in ["/tmp", *(self.writable or [])]:
            (self.root / path[1:]).mkdir(parents=True, exist_ok=True)
        for path, content in self.files.items():
            self.write(path, content)

    def write(self, path, content):
        target = self.root / path[1:]
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(content.encode("latin-1"))

    def wrap(self, command, environment):
        words = ["nsenter", f"--net=/run/netns/{self.names[-1]}", "bwrap", "--bind", self.root, "/", "--chdir", "/"]
        words += ["--unshare-uts", "--hostname", self.names[-1], "--dev", "/dev", "--bind", "/proc", "/proc"]
        for path in ["/lib", "/lib64", "/usr/lib", "/etc/hosts", "/etc/ssl", *Path("/etc").glob("java*")]:
            words += ["--ro-bind-try", path, path]
        for target, source in self.mounts.items():
            words += ["--ro-bind", source, target]
        for path in self.writable or []:
            words += ["--bind", self.root / path[1:], path]
        for target, source in self.volumes.items():
            words += ["--bind", source, target]
        words += [] if self.writable is None else ["--remount-ro", "/"]
        words += ["--clearenv"]
        for pair in ({"PATH": "/usr/local/bin:/usr/bin", "HOSTNAME": self.names[-1]} | environment).items():
            words += ["--setenv", *pair]
        return words + command

    def start(self, command=None, environment=None):
        own = json.loads(self.stage.get("ENTRYPOINT", "[]")) + (self.command or json.loads(self.stage["CMD"]))
        own = self.entrypoint + (self.command or []) if self.entrypoint else own
        with self.log_file.open("w") as log:
            words = self.wrap(command or own, environment or self.environment)
            self.process = subprocess.Popen(words, stdout=log, stderr=log)

    def stop(self, number=signal.SIGTERM):
        """Signals only the container's first process, as a container engine does."""
        os.kill(int(run("pgrep", "--parent", str(self.process.pid))), number)
        return self.process.wait(120)

    def execute(self, command, **options):
        return run(*self.wrap(command, self.environment), **options)

    def probe(self, probe):
        """The HTTP status of a port and a path. A command, which is a list, gives 200 or 503."""
        if isinstance(probe, list):
            result = subprocess.run(self.wrap(probe, self.environment), capture_output=True, timeout=30, check=False)
            return 503 if result.returncode else 200
        port, path = probe
        connection = http.client.HTTPConnection(self.names[0], port, timeout=20)
        connection.request("GET", path)
        return connection.getresponse().status

    def log(self):
        return self.log_file.read_text(errors="replace")


def connect(containers, directory):
    """Puts the containers on a bridge, and publishes their ports on this namespace's loopback address."""
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    bridge = f"link set lo up\nlink add name br0 up type bridge\naddress add {GATEWAY}/24 dev br0\n"
    run("ip", "-batch", "-", input=bridge)
    hosts = f"127.0.0.1 localhost\n{GATEWAY} idp\n"
    for number, container in enumerate(containers, 2):
        address = attach(container.names[-1], number)
        hosts += f"{address} {' '.join(container.names)}\n"
        for published, port in container.ports.items():
            in_background(forward, socket.create_server(("127.0.0.1", published)), (address, port))
    (directory / "hosts").write_text(hosts)
    run("mount", "--bind", directory / "hosts", "/etc/hosts")


def attach(name, number):
    """Creates a network namespace on the bridge, and returns its address."""
    address = f"10.99.0.{number}"
    outside = f"netns add {name}\nlink add name veth{number} up master br0 type veth peer name eth0 netns {name}\n"
    inside = f"link set lo up\nlink set eth0 up\naddress add {address}/24 dev eth0\nroute add default dev eth0\n"
    run("ip", "-batch", "-", input=outside)
    run("nsenter", f"--net=/run/netns/{name}", "ip", "-batch", "-", input=inside)
    return address


def in_background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def forward(listener, target):
    while True:
        client, _ = listener.accept()
        try:
            server = socket.create_connection(target)
        except OSError:
            client.close()
            continue
        in_background(copy, client, server)
        in_background(copy, server, client)


def copy(source, sink):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_WR)
