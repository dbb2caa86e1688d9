"""Runs one deployment inside its namespaces. Reads the request from standard input and prints the observations."""

import json
import shutil
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import clients
import credentials
import formats
import oracle
from sandbox import Container, connect, wait_for


def await_start(containers, deployment, seconds=90):
    def state():
        if any(container.process.poll() is not None for container in containers):
            return "refused"
        if all(" is ready" in container.log() for container in containers):
            return "started"
        if "waits" in deployment and all(deployment["waits"] in container.log() for container in containers):
            return "waits and says why"
        return None

    return wait_for(state, seconds) or "timed out"


def observe(containers, deployment):
    everyone = deployment["clients"]
    first, names = next(iter(everyone.values())), deployment.get("observe", [])
    seen = {f"client {name}": clients.produce(client) for name, client in everyone.items()}
    if next(iter(seen.values())) == "writes":
        seen |= clients.describe(first, names)
    root = containers[0].root
    return seen | {"data": " ".join(f"/{path.parent.relative_to(root)}" for path in root.rglob("meta.properties"))}


def probe(container):
    """The statuses of the startup, liveness and readiness probes."""
    return [container.probe(probe) for probe in container.probes]


def check_health(containers):
    def check(container):
        assert wait_for(lambda: set(probe(container)) <= {200}, 60), "a probe fails"
        if container.healthcheck:
            container.execute(container.healthcheck)

    with ThreadPoolExecutor() as pool:
        list(pool.map(check, containers))


def perform(step, containers, deployment):
    match step:
        case {"run": script}:
            containers[0].execute(["bash", "-euc", script])
        case {"client": name, "expect": expected}:
            assert wait_for(lambda: clients.produce(deployment["clients"][name]) == expected, 30), step
        case {"probe": index, "expect": expected}:
            assert wait_for(lambda: probe(containers[index]) == expected, 30), step
        case {"stop": index}:
            assert containers[index].stop() == 0, "SIGTERM must stop the node cleanly"
        case {"wipe": index, "path": path}:
            shutil.rmtree(containers[index].root / path[1:])
        case {"copy": index, "path": path, "to": target}:
            shutil.copytree(containers[index].root / path[1:], containers[index].root / target[1:])
        case {"renew": index}:
            containers[index].project("tls", credentials.tls_secret("renewed"))
            assert wait_for(lambda: credentials.presents((containers[index].names[0], 9092), "renewed"), 90), step
        case {"kill": index}:
            containers[index].stop(signal.SIGKILL)
        case {"start": index, "creates": path}:
            containers[index].start()
            assert wait_for((containers[index].root / path[1:]).exists, 30), step
        case {"start": index}:
            containers[index].environment |= step.get("environment", {})
            containers[index].start()
            assert await_start([containers[index]], {}) == step.get("expect", "started"), step
            check_health([] if "expect" in step else [containers[index]])
        case _:
            raise ValueError(step)


def run_vltava(containers, deployment):
    for container in containers:
        container.start()
        if deployment.get("in_order"):
            wait_for(lambda node=container: "listening" in node.log() or node.process.poll() is not None, 30)
    seen = {"start": await_start(containers, deployment)}
    if seen["start"] == "started":
        seen |= observe(containers, deployment)
        check_health(containers)
        for step in deployment.get("steps", []):
            perform(step, containers, deployment)
    logs = "".join(container.log() for container in containers)
    if "s3cret" in logs:
        seen["log"] = "has a password"
    elif deployment.get("says", "") not in logs:
        seen["log"] = f"lacks: {deployment['says']}"
    return seen


def run_kafka(containers, deployment):
    for container in containers:
        oracle.start(container)
    seen = {"start": await_start(containers, {}, 300)}
    assert seen["start"] != "timed out"
    if seen["start"] == "started":
        seen |= observe(containers, deployment)
    if deployment.get("takeover"):
        assert seen["start"] == "started"
        for container in containers:
            container.stop()
        after = run_vltava(containers, deployment)
        assert after == seen, f"Vltava on Kafka's volumes: {after}, not {seen}"
    return seen


def main():
    request = json.load(sys.stdin)
    deployment, directory = request["deployment"], Path(request["directory"])
    containers = formats.containers(deployment)
    zookeepers = [Container(["zookeeper"], "apache")] if deployment.get("zookeeper") else []
    for container in containers + zookeepers:
        container.create(directory, request["binary"])
    connect(containers + zookeepers, directory)
    credentials.serve_jwks()
    for container in zookeepers:
        oracle.start_zookeeper(container)
    print(json.dumps((run_kafka if request["kafka"] else run_vltava)(containers, deployment)))


if __name__ == "__main__":
    main()
