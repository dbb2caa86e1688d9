"""Turns properties files, Compose projects and the Helm chart into containers."""

import json
import re

import yaml

import credentials
from pods import Pod
from sandbox import CACHE, REPOSITORY, Container, dockerfile_stage, run

CHART = REPOSITORY / "packaging/helm/vltava"
IMAGES = {
    "apache/kafka": "apache",
    "confluentinc/cp-kafka": "confluent",
    "bitnami/kafka": "bitnami",
    "vltava": "minimal",
}
SECRETS = {"kafka-auth": {"admin-password": "admin-s3cret", "node-password": "node-s3cret"}}


def containers(deployment):
    if "nodes" in deployment:
        return [from_properties(name, node) for name, node in deployment["nodes"].items()]
    if "helm" in deployment:
        return from_chart(load(deployment["helm"]) | deployment.get("values", {}))
    return from_compose(load(deployment["compose"]))


def load(source):
    """Inline YAML, a YAML file, or the first example on a page such as docs/containers.md, or after its #HEADING."""
    if not isinstance(source, str):
        return source
    path, _, heading = source.partition("#")
    text = (REPOSITORY / path).read_text()
    if heading:
        _, text = text.split(f"# {heading}\n")
    if path.endswith(".md"):
        text, *_ = re.findall(r"```yaml\n(.*?)```", text, re.DOTALL)
    return yaml.safe_load(text)


def from_properties(name, node):
    text = "\n".join(node["properties"]).replace("\n", node.get("newline", "\n"))
    return Container(
        names=[*node.get("names", []), name],
        image="apache",
        command=["/opt/kafka/bin/kafka-server-start.sh", "/config/server.properties"],
        environment=node.get("environment", {}),
        files={"/config/server.properties": text} | node.get("files", {}),
        mounts={"/secrets": credentials.SECRETS},
        ports={port: port for port in node.get("ports", [])},
        kafka={"file": "/config/server.properties", "format": node.get("format", [])},
    )


def from_compose(source):
    command = ["docker-compose", "--project-directory", CACHE, "--file", "-", "config", "--format", "json"]
    project = json.loads(run(*command, input=json.dumps(source)).replace("$$", "$"))
    found = []
    for name, service in project["services"].items():
        image, _, tag = service["image"].partition(":")
        files = {use["target"]: project["configs"][use["source"]]["content"] for use in service.get("configs", [])}
        kind, *check = service.get("healthcheck", {}).get("test", [None])
        container = Container(
            names=[service.get("hostname", name)],
            image=tag.partition("-")[2] if image == "vltava" and "-" in tag else IMAGES[image],
            command=service.get("command"),
            environment=service.get("environment", {}),
            files=files,
            mounts={use["target"]: use["source"] for use in service.get("volumes", []) if use["type"] == "bind"},
            ports={int(port["published"]): port["target"] for port in service.get("ports", [])},
            healthcheck=["sh", "-c", *check] if kind == "CMD-SHELL" else check,
            kafka=source["services"][name].get("x-kafka", {}),
        )
        # An engine mounts an empty volume at the image's VOLUME, even inside one of the service's volumes.
        declared = dockerfile_stage(container.image).get("VOLUME", "")
        for use in service.get("volumes", []):
            assert not declared.startswith(use["target"] + "/"), f"VOLUME {declared} hides data in {use['target']}"
        found.append(container)
    return found


def helm(command, values, version="1.35.0"):
    return run("helm", *command.split(), CHART, "--kube-version", version, "--values", "-", input=json.dumps(values))


def from_chart(values):
    helm("lint --strict", values)
    rendered = yaml.safe_load_all(helm("template kafka --namespace default", values))
    objects = {(item["kind"], item["metadata"]["name"]): item for item in rendered if item}
    assert all("namespace" in item["metadata"] for item in objects.values()), "needs cluster-wide permissions"
    spec = objects["StatefulSet", "kafka"]["spec"]
    headless, budget = objects["Service", spec["serviceName"]]["spec"], objects["PodDisruptionBudget", "kafka"]["spec"]
    for selector in [spec["selector"]["matchLabels"], headless["selector"], budget["selector"]["matchLabels"]]:
        assert selector.items() <= spec["template"]["metadata"]["labels"].items()
    # The sandbox starts and resolves all pods at once, which Kubernetes does only with these.
    assert headless["publishNotReadyAddresses"] and spec["podManagementPolicy"] == "Parallel"
    template = spec["template"]["spec"]
    assert template["containers"][0]["resources"].get("limits") == values.get("resources", {}).get("limits")
    properties = objects["ConfigMap", "kafka"]["data"]["server.properties"]
    for wait_ms in re.findall(r"maintenance\.wait\.ms=(\d+)", properties):
        assert int(wait_ms) < template["terminationGracePeriodSeconds"] * 1000
    names = re.findall(r"^([\w.-]+)=", properties, re.MULTILINE)
    assert len(names) == len(set(names)), "a node warns of a repeated setting"
    for item in [*objects.values(), spec["template"]]:
        assert values.get("commonLabels", {}).items() <= item["metadata"]["labels"].items()
    for constraint in values.get("topologySpreadConstraints", []):
        assert constraint | {"labelSelector": spec["selector"]} in template["topologySpreadConstraints"]
    if monitor := objects.get(("ServiceMonitor", "kafka")):
        check_monitor(monitor["spec"]["endpoints"][0], values["serviceMonitor"], template["containers"][0])
    return [pod(index, spec, objects) for index in range(spec["replicas"])]


def check_monitor(endpoint, values, container):
    assert all(endpoint.get(key) == values.get(key) for key in ["relabelings", "metricRelabelings"])
    assert endpoint.get("authorization", {}).get("credentials") == values.get("passwordSecret")
    # The Prometheus Operator labels a target with the container that declares its port.
    assert endpoint["port"] in [port["name"] for port in container["ports"]]
    (group,) = load("docs/monitoring.md")["groups"]
    alert = next(rule for rule in group["rules"] if rule["alert"] == "BrokerDown")
    assert f'up{{container="{container["name"]}"}} == 0' in alert["expr"]


def pod(index, spec, objects):
    def source(kind, name):
        if kind == "ConfigMap":
            return objects[kind, name]["data"]
        return credentials.tls_secret("kafka") if name == "kafka-tls" else SECRETS[name]

    name = f"kafka-{index}"
    labels = {"apps.kubernetes.io/pod-index": str(index), "topology.kubernetes.io/zone": f"zone-{index}"}
    names = [f"{name}.{spec['serviceName']}.default.svc.cluster.local", "kafka", name]
    return Pod(names, labels, spec["template"]["spec"], source)
