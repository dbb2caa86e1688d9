"""Each scenario starts with an empty namespace."""

import base64
import http.client
import json
import re
import ssl
from pathlib import Path

import clients
import credentials
from chart import api, manual
from chart.release import CHART, refused, until
from formats import SECRETS
from sandbox import GATEWAY

PREVIOUS = f"previous/{CHART}"
SINGLE = {"replicas": 1, "controllers": 1}
INSECURE = {"allowInsecure": True}
SECURED = {"tls": {"existingSecret": "kafka-tls"}, "auth": {"existingSecret": "kafka-auth"}}


def create_secrets():
    api.put_secret("kafka-tls", credentials.tls_secret("kafka"))
    api.put_secret("kafka-auth", SECRETS["kafka-auth"])


def issue(name, hosts, issuer="ca"):
    credentials.issue(name, issuer, "subjectAltName=" + ",".join(f"DNS:{host}" for host in hosts))
    return credentials.tls_secret(name, issuer)


def generated_secrets(release):
    """A new installation is secured without a value, and keeps its credentials through upgrades and a reinstallation."""

    def secrets():
        return {name: api.data("Secret", f"kafka-generated-{name}") for name in ["auth", "ca", "tls"]}

    def outcomes(at):
        trusting = {"at": at, "tls": True, "ca": "generated.crt"}
        admin = trusting | {"sasl": f"SCRAM-SHA-512 admin {password}"}
        return [clients.produce(client) for client in [admin, trusting, {"at": at}]]

    release.values |= SINGLE | {"maintenanceWaitSeconds": 0}
    refused("allowInsecure=true", release.render)
    notes = release.upgrade()
    password, ca = (release.shell(line) for line in notes.splitlines() if "kubectl get secret" in line)
    Path("generated.crt").write_text(ca)
    release.await_pods(1)
    assert outcomes("kafka:9092") == ["writes", "refused", "refused"]
    release.fill("single", 1)
    first = secrets()
    for flags in ["", "--reuse-values"]:
        release.upgrade(flags)
        assert secrets() == first
    refused("to PLAINTEXT", release.upgrade, "--set allowInsecure=true")
    release.shell("helm uninstall kafka")
    until(lambda: not api.get("pods")["items"], "the deletion")
    release.values |= manual.values("Connect from outside Kubernetes")
    release.upgrade()
    release.await_pods(1)
    assert [name for name, data in secrets().items() if data != first[name]] == ["tls"]
    assert outcomes("kafka.events.example.com:9095") == ["writes", "refused", "refused"]
    release.verify("single")


def leftover_secrets(release):
    """The generated Secrets of a deleted cluster change neither a new installation with its own values, nor its upgrade."""
    create_secrets()
    api.put_secret("kafka-generated-tls", credentials.tls_secret("kafka"))
    release.values |= SINGLE | {"auth": SECURED["auth"], "maintenanceWaitSeconds": 0}
    for _ in range(2):
        release.upgrade()
        release.await_pods(1)
        assert "kafka-generated" not in json.dumps(release.statefulset()["spec"])


def open_installation(release):
    """An upgrade from a chart that generated nothing keeps the clients without credentials."""
    release.values |= SINGLE
    release.shell(f"helm install kafka {PREVIOUS} --values values.yaml")
    release.await_pods(1)
    release.values |= {"maintenanceWaitSeconds": 0}
    for flags in ["--reuse-values", ""]:
        assert "there is no authentication" in release.upgrade(flags)
    release.await_pods(1)
    assert clients.produce({"at": "kafka:9092"}) == "writes"
    release.shell("helm uninstall kafka")
    refused("may hold a cluster", release.upgrade)


def renewal(release):
    """The manual's installation, then a broken certificate, and one from another CA."""

    def update(secret, line):
        counts = [(pod, pod.log().count(line)) for pod in release.kubelet.pods.values()]
        api.put_secret("kafka-tls", secret)
        until(lambda: all(pod.log().count(line) > count for pod, count in counts), line)

    def all_present(name):
        return all(credentials.presents((pod, port), name) for pod in processes for port in [9092, 9093, 9094])

    for name, content in credentials.tls_secret("kafka").items():
        Path(name).write_text(content)
    release.values |= manual.values("Install the chart")
    assert (output := release.follow("Install the chart")) == manual.output("Install the chart"), output
    release.fill("rivers", 3)
    processes, reloaded = release.processes(), manual.output("Certificates")
    both = {"ca.crt": credentials.read("ca.crt") + credentials.read("other-ca.crt")}
    update(both, reloaded)
    update({"tls.key": credentials.read("alice.key")}, "keeps the previous ones")
    assert all_present("kafka")
    renewed = issue("next", credentials.HOSTS, "other-ca")
    update(renewed | both, reloaded)
    update(renewed, reloaded)
    assert all_present("next") and release.processes() == processes
    # A restarted pod trusts only the new CA, so the others must use the new certificate as clients too.
    release.values["config"]["num.partitions"] = 2
    release.follow("Updates and scaling")
    release.await_pods(3)
    assert not release.processes().items() & processes.items()
    release.verify("rivers")
    refused("switch the listeners", release.upgrade, "--set auth.existingSecret=")
    refused("controllers cannot change", release.upgrade, "--set replicas=1,controllers=1")
    refused("with an empty one", release.upgrade, "--set fullnameOverride=other")


def scaling(release):
    create_secrets()
    release.values |= SECURED | {"maintenanceWaitSeconds": 10}
    release.upgrade("--set replicas=5")
    release.await_pods(5)
    for topic, copies in [("rivers", 3), ("single", 1), ("wide", 4)]:
        release.fill(topic, copies)
    refused("kafka-decommission", release.upgrade)
    assert "wide" in release.kubelet.job_log, release.kubelet.job_log
    assert release.statefulset()["spec"]["replicas"] == 5
    assert not json.loads(release.vltava("cluster plan --json"))["decommissioned"]
    release.vltava("topic set-replication-factor wide 3")
    release.upgrade()
    assert manual.output("Add or remove brokers") in release.kubelet.job_log
    release.await_brokers(3)
    for topic in ["rivers", "single", "wide"]:
        release.write(topic)
        release.verify(topic, 2)
    # The pod returns on its former claim, and a rollback removes it again.
    release.upgrade("--set replicas=4")
    release.await_brokers(4)
    release.fill("later", 1)
    release.shell("helm rollback kafka")
    release.await_brokers(3)
    release.verify("later")
    release.vltava("broker can-stop --wait --allow-downtime")


def previous_chart(release):
    """From 574ba19a with larger volumes, and back."""
    create_secrets()
    release.values |= SECURED
    release.shell(f"helm install kafka {PREVIOUS} --values values.yaml")
    release.await_pods(3)
    options = ["security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-512", "sasl.username=admin"]
    options += ["sasl.password=admin-s3cret", "ssl.truststore.location=/etc/vltava/tls/ca.crt"]
    flags = " -X ".join(["-b kafka:9092", *options])
    release.fill("rivers", 3, flags=flags)
    reused, fresh = (
        json.loads(release.upgrade(f"--dry-run=server --output json {more}"))["manifest"]
        for more in ["--reuse-values", "--set maintenanceWaitSeconds=0"]
    )
    assert reused == fresh, "_defaults.tpl differs from values.yaml"
    release.upgrade("--set storage.size=30Gi")
    release.await_pods(3)
    release.await_sizes("30Gi", "30Gi", "30Gi")
    release.verify("rivers")
    release.shell("helm rollback kafka")
    release.await_pods(3)
    release.write("rivers", flags=flags)


def previous_image(release):
    """An image without a shell, and the scale-down by hand that it needs."""
    create_secrets()
    release.values |= SINGLE | {"image": {"tag": "our-build"}, "tls": SECURED["tls"]}
    for value in ["tag=0.1.0", "tag=v0.4", "tag=574ba19a", "shell=false"]:
        assert '"command"' not in json.dumps(release.render(f"--set allowInsecure=true,image.{value}"))
    release.shell(f"helm install kafka {PREVIOUS} --values values.yaml --set replicas=2")
    release.await_pods(2)
    assert "an image up to 0.4" in release.upgrade("--set replicas=2")
    release.await_pods(2)
    for value in ["tag=next-build", "shell=true"]:
        assert "keystore-watch" in release.upgrade(f"--dry-run=server --set image.{value}")
    release.fill("single", 1)
    message = refused("confirm with", release.upgrade)
    release.vltava("broker decommission 1")
    release.shell(re.search(r"kubectl annotate .*", message)[0])
    release.upgrade()
    release.await_brokers(1)
    release.verify("single")


def protocol(release):
    create_secrets()
    release.values |= SINGLE | INSECURE | {"replicas": 2, "maintenanceWaitSeconds": 0}
    release.upgrade()
    release.await_pods(2)
    release.fill("single", 1)
    refused("to SASL_PLAINTEXT", release.upgrade, "--set auth.existingSecret=kafka-auth")
    message = refused("to SSL", release.upgrade, "--set tls.existingSecret=kafka-tls")
    release.shell(re.search(r"kubectl annotate .*", message)[0])
    release.upgrade("--set tls.existingSecret=kafka-tls")
    release.shell("kubectl delete pods --all")
    release.await_brokers(2)
    release.verify("single")
    refused("to PLAINTEXT", release.upgrade)


def storage(release):
    def allow_expansion(value):
        api.request("PATCH", "/apis/storage.k8s.io/v1/storageclasses/disk", {"allowVolumeExpansion": value})

    release.values |= SINGLE
    release.upgrade()
    release.await_pods(1)
    processes = release.processes()
    release.values |= {"replicas": 2, "storage": {"size": "1.5Ti"}}
    allow_expansion(False)
    refused("kafka-resize", release.upgrade)
    allow_expansion(True)
    assert "must support resize" in release.kubelet.job_log, release.kubelet.job_log
    release.upgrade()
    release.await_sizes("1536Gi", "1536Gi")
    release.await_pods(2)
    assert processes.items() <= release.processes().items()
    refused("cannot shrink", release.upgrade, "--set storage.size=900Gi")
    release.shell("kubectl scale statefulset kafka --replicas 1; kubectl delete pvc data-kafka-1")
    release.shell("kubectl scale statefulset kafka --replicas 2")
    release.await_pods(2)
    release.await_sizes("1536Gi", "20Gi")
    release.upgrade()
    release.await_sizes("1536Gi", "1536Gi")


def argo(release):
    release.values |= SINGLE | INSECURE | {"maintenanceWaitSeconds": 0}
    release.sync("--set replicas=2")
    release.await_pods(2)
    release.fill("single", 1)
    refused("controllers cannot change", release.sync, "--set replicas=3,controllers=3")
    refused("with an empty one", release.sync, "--set nameOverride=other")
    release.shell("kubectl scale statefulset kafka --replicas 1")
    release.await_pods(1)
    until(lambda: release.vltava("broker list").count("alive") == 1, "the broker to be fenced")
    refused("only broker 1 has the records", release.sync)
    release.shell("kubectl scale statefulset kafka --replicas 0")
    release.await_pods(0)
    refused("only while the cluster responds", release.sync)
    release.sync("--set replicas=2")
    release.await_pods(2)
    release.sync("--set storage.size=30Gi,storage.initialSize=20Gi")
    release.await_brokers(1)
    release.verify("single")
    release.await_sizes("30Gi", "20Gi")


def unguarded_apply(release):
    """A pod that is removed without a decommission blocks no later upgrade, and returns with its records."""
    release.values |= SINGLE | INSECURE | {"maintenanceWaitSeconds": 0}
    release.apply(release.render("--set replicas=2 --no-hooks"))
    release.await_pods(2)
    release.fill("single", 1)
    release.apply(release.render("--no-hooks"))
    release.await_pods(1)
    until(lambda: release.vltava("broker list").count("alive") == 1, "the broker to be fenced")
    job = release.render("--set-string 'podLabels.sidecar\\.istio\\.io/inject=true'")[-1]
    assert job["spec"]["template"]["metadata"]["labels"]["sidecar.istio.io/inject"] == "false"
    release.apply([job])
    refused("only broker 1 has the records", release.await_job, job["metadata"]["name"])
    release.sync()
    release.apply(release.render("--set replicas=2"))
    release.await_brokers(2)
    release.verify("single")


def namespace_apply(release):
    """From five pods to three with a namespace's permissions: twice without the manual's procedure, then with it."""

    def apply(replicas):
        objects = release.render(f"--set replicas={replicas}")
        release.apply(objects, "--as deployer")
        return objects[-1]["metadata"]["name"]

    kinds = "statefulsets,jobs,services,configmaps,poddisruptionbudgets,networkpolicies"
    release.shell(f"kubectl create role deployer --verb '*' --resource {kinds}")
    release.shell("kubectl create rolebinding deployer --role deployer --user deployer")
    release.values |= INSECURE | {"maintenanceWaitSeconds": 5}
    policy = release.render("--set scaleDown.admissionPolicy=true --show-only templates/admissionpolicy.yaml")
    refused("at the cluster scope", release.apply, policy, "--as deployer")
    apply(5)
    release.await_brokers(5)
    release.fill("rivers", 3)
    release.await_job(job := apply(3))
    release.await_brokers(3)
    release.write("rivers")
    release.verify("rivers", 2)
    release.shell(f"kubectl delete job {job}")
    apply(5)
    release.await_brokers(5)
    release.fill("single", 1)
    refused("raise replicas again", release.await_job, apply(3))
    release.await_pods(3)
    apply(5)
    release.await_brokers(5)
    release.verify("single")
    assert "condition met" in release.follow("Remove brokers with kubectl apply")
    apply(3)
    release.await_brokers(3)
    release.write("single")
    release.verify("single", 2)


def plain_apply(release):
    heading = "Make Kubernetes refuse a scale-down"
    release.values |= SINGLE | INSECURE
    release.follow(heading)
    release.apply(release.render("--set replicas=2"))
    release.await_pods(2)
    release.fill("single", 1)
    refused("lower replicas in the values", release.shell, "kubectl scale statefulset kafka --replicas 1")
    refused("controllers cannot change", release.apply, release.render("--set replicas=3,controllers=3 --no-hooks"))
    objects = release.render()
    message = refused(manual.output(heading).replace("3@", "1@"), release.apply, objects)
    release.follow("Remove brokers with kubectl apply")
    release.shell(re.search(r"kubectl annotate [^\n]*=1@1", message)[0])
    release.apply(objects)
    release.await_brokers(1)
    release.verify("single")
    release.apply(release.render("--set replicas=2 --no-hooks"))
    refused("confirm with", release.apply, objects)
    release.await_pods(2)


def subchart(release):
    def depend_on(**changes):
        [dependency] = manual.values("Use it as a subchart")["dependencies"]
        chart = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency | changes]}
        Path("shop/Chart.yaml").write_text(json.dumps(chart))
        release.shell("helm dependency update shop")

    Path("shop/templates").mkdir(parents=True)
    release.chart, release.values = "shop", {"vltava": release.values | SINGLE, "global": {"team": "a"}}
    depend_on(version="0.1.0", repository=f"file://../{PREVIOUS}")
    release.upgrade()
    release.await_pods(1)
    release.fill("single", 1, flags="")
    depend_on()
    insecure = "--set vltava.allowInsecure=true"
    assert [it["metadata"]["name"] for it in release.render(insecure) if it["kind"] == "StatefulSet"] == ["kafka"]
    refused("with an empty one", release.sync, f"{insecure},vltava.nameOverride=vltava")
    refused("with an empty one", release.upgrade, "--set vltava.nameOverride=vltava")
    release.upgrade()
    release.await_pods(1)
    release.verify("single")
    release.remove()
    assert not release.render("--set vltava.enabled=false")
    Path("shop/templates/own.yaml").write_text("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: kafka}\n")
    release.name = "kafka-vltava"
    release.upgrade("--set vltava.enabled=true,vltava.nameOverride=vltava")
    release.await_brokers(1)


def http_status(port, path, user=None):
    context = ssl.create_default_context(cadata=credentials.read("ca.crt"))
    secure = http.client.HTTPSConnection("kafka", port, context=context)
    connection = secure if port == 8081 else http.client.HTTPConnection("kafka-0.events.example.com", port)
    connection.request("GET", path, headers={"Authorization": b"Basic " + base64.b64encode(user)} if user else {})
    return connection.getresponse().status


def features(release):
    Path("minio/my-bucket").mkdir(parents=True)
    settings = {"MINIO_ROOT_USER": "user", "MINIO_ROOT_PASSWORD": "bucket-s3cret", "MINIO_UPDATE": "off"}
    minio = api.spawn(f"minio server minio --address {GATEWAY}:9000", MINIO_BROWSER="off", **settings)
    create_secrets()
    api.put_secret("bucket", {"access-key-id": "user", "secret-access-key": "bucket-s3cret"})
    api.put_secret("extra", {"note": "mounted"})
    release.shell("kubectl create priorityclass brokers --value 1000")
    release.values |= SINGLE | SECURED | manual.values("Certificates")
    release.values |= manual.values("Connect from outside Kubernetes")
    release.values |= manual.values("Add the schema registry, a bucket and monitoring")
    release.values["bucket"] |= {"endpoint": f"http://{GATEWAY}:9000", "existingSecret": "bucket"}
    release.values |= {
        "podLabels": {"team": "a"},
        "priorityClassName": "brokers",
        "podSecurityContext": {"runAsUser": 2000, "fsGroup": None},
        "resources": {"limits": {"memory": "3Gi"}},
        "extraVolumes": [{"name": "extra", "secret": {"secretName": "extra"}}],
        "extraVolumeMounts": [{"name": "extra", "mountPath": "/extra"}],
        "networkPolicyFrom": {key: [{"podSelector": {"matchLabels": {"a": "b"}}}] for key in ["clients", "metrics"]},
    }
    [certificate] = [item["spec"] for item in release.render() if item["kind"] == "Certificate"]
    api.put_secret(certificate["secretName"], issue("managed", certificate["dnsNames"]))
    until(lambda: "API:" in Path("minio.log").read_text(), "MinIO")
    notes = release.upgrade()
    release.await_pods(1)
    release.shell(notes.strip().splitlines()[-1].strip().replace(" --namespace default", ""))
    pod = api.get("pods/kafka-0")
    spec = pod["spec"]
    assert (pod["metadata"]["labels"]["team"], spec["priority"], spec["serviceAccountName"]) == ("a", 1000, "kafka")
    assert spec["securityContext"]["runAsUser"] == 2000 and "fsGroup" not in spec["securityContext"]
    assert spec["containers"][0]["resources"]["limits"] == {"memory": "3Gi"}
    assert "eks.amazonaws.com/role-arn" in api.get("serviceaccounts/kafka")["metadata"]["annotations"]
    assert api.get("services/kafka-0-external")["spec"]["selector"].items() <= pod["metadata"]["labels"].items()
    assert release.shell("kubectl exec kafka-0 -- cat /extra/note") == "mounted"
    anonymous = {"at": "kafka.events.example.com:9095", "tls": True}
    admin = anonymous | {"sasl": "SCRAM-SHA-512 admin admin-s3cret"}
    assert (clients.produce(admin), clients.produce(anonymous)) == ("writes", "refused")
    assert clients.describe(admin, []) == {"brokers": "0@kafka-0.events.example.com:9095"}
    assert (http_status(8081, "/subjects"), http_status(8081, "/subjects", b"admin:admin-s3cret")) == (401, 200)
    assert (http_status(19092, "/metrics"), http_status(19092, "/")) == (200, 403)
    until(lambda: any(Path("minio/my-bucket/kafka").rglob("xl.meta")), "an upload")
    assert "s3cret" not in release.kubelet.pods["kafka-0"].log()
    release.upgrade("--set external.type=NodePort,external.port=30090,external.domain=,external.hosts[0]=kafka")
    release.await_pods(1)
    assert api.get("services/kafka-0-external")["spec"]["ports"][0]["nodePort"] == 30091
    assert release.shell("kubectl exec kafka-0 -- cat /etc/vltava/config/external.properties") == "0=kafka:30091\n"
    minio.kill()


def invalid_values(release):
    refused("violates PodSecurity", release.shell, "kubectl run unrestricted --image vltava --dry-run=server")
    release.values |= INSECURE
    external = "external.enabled=true,external.allowInsecure=true"
    for values, message in [
        (external, "either domain or hosts"),
        (f"{external},external.hosts={{a,a,a}}", "a host for each replica"),
        (f"{external},external.domain=a,external.type=NodePort", "a free node port"),
        (f"{external},external.domain=a,config.listeners=x", "sets listeners"),
        ("tls.existingSecret=a,tls.certManager.issuerRef.name=b", "excludes tls.existingSecret"),
        ("tls.certManager.duration=1h", "needs issuerRef.name"),
        ("tls.certManager.issuerRef.name=a,image.tag=0.1.0", "needs an image of 0.5"),
        ("podSecurityContext.enabled=true", "remove enabled"),
        ("bucket.region=a", "needs bucket.url"),
        ("serviceAccount.annotations.a=b", "needs serviceAccount.create"),
        (r"podLabels.app\.kubernetes\.io/name=a", "remove it from podLabels"),
        ("storage.size=20GB", "not a Kubernetes quantity"),
        ("storage.initialSize=1Ti", "cannot shrink"),
    ]:
        refused(message, release.render, f"--set '{values}'")
    refused("needs Kubernetes 1.30", release.render, "--set scaleDown.admissionPolicy=true --kube-version 1.29.0")


ALL = [
    invalid_values,
    generated_secrets,
    leftover_secrets,
    open_installation,
    features,
    storage,
    argo,
    unguarded_apply,
    namespace_apply,
    plain_apply,
    protocol,
    subchart,
    renewal,
    scaling,
    previous_chart,
    previous_image,
]
