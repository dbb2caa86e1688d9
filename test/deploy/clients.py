"""What librdkafka can do at a listener."""

import time

from confluent_kafka import KafkaError, Producer
from confluent_kafka.admin import AdminClient, ConfigResource

from credentials import SECRETS, token


def options(client):
    has_tls, has_sasl = "tls" in client or "certificate" in client, "sasl" in client or "token" in client
    result = {"bootstrap.servers": client["at"], "broker.address.family": "v4", "log_level": 0}
    result["security.protocol"] = ("SASL_" if has_sasl else "") + ("SSL" if has_tls else "PLAINTEXT")
    if has_tls:
        result["ssl.ca.location"] = client.get("ca", f"{SECRETS}/ca.crt")
    if name := client.get("certificate"):
        result |= {"ssl.certificate.location": f"{SECRETS}/{name}.crt", "ssl.key.location": f"{SECRETS}/{name}.key"}
    if "sasl" in client:
        result |= zip(["sasl.mechanism", "sasl.username", "sasl.password"], client["sasl"].split(" ", 2), strict=True)
    if "token" in client:
        signed = token(**client["token"])
        result |= {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: (signed, time.time() + 3600)}
    return result


def produce(client):
    """`writes`, `denied` by the authorizer, or `refused` by the listener."""
    outcomes = []

    def on_error(error):
        if error.code() in [KafkaError._AUTHENTICATION, KafkaError._SSL, KafkaError._ALL_BROKERS_DOWN]:
            outcomes.append("refused")

    def on_delivery(error, _):
        outcomes.append(error.name().replace("TOPIC_AUTHORIZATION_FAILED", "denied") if error else "writes")

    producer = Producer(options(client) | {"error_cb": on_error, "message.timeout.ms": 60000})
    producer.produce("orders", b"record", on_delivery=on_delivery)
    while not outcomes:
        producer.poll(0.05)
    producer.purge()
    return outcomes[0]


def describe(client, names):
    """The advertised brokers, and the cluster id or the first broker's settings if they are named."""
    admin = AdminClient(options(client))
    admin.poll(0)
    cluster = admin.describe_cluster(request_timeout=30).result()
    nodes = sorted(cluster.nodes, key=lambda node: node.id)
    brokers = [f"{node.id}@{node.host}:{node.port}" + (f"/{node.rack}" if node.rack else "") for node in nodes]
    values = {"cluster.id": cluster.cluster_id}
    if set(names) - set(values):
        [future] = admin.describe_configs([ConfigResource("broker", str(nodes[0].id))]).values()
        values |= {name: entry.value for name, entry in future.result().items()}
    return {"brokers": " ".join(brokers)} | {name: values[name] for name in names}
