# Vltava's own image, Compose file and Helm chart.
compose:
  compose: packaging/compose.yaml
  clients: {host: {at: "localhost:9092"}, network: {at: "vltava-1:9092"}}
  steps: [stop: 1, {client: host, expect: writes}, start: 1]
  expect:
    start: started
    client host: writes
    client network: writes
    brokers: 1@localhost:9092 2@localhost:9192 3@localhost:9292
    data: /var/lib/vltava

image-variables:
  compose:
    services:
      kafka:
        image: vltava
        environment:
          VLTAVA_LISTENERS: SASL_PLAINTEXT://:9092
          VLTAVA_SASL_ENABLED_MECHANISMS: PLAIN
          VLTAVA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
          VLTAVA_SASL_JAAS_CONFIG: org.apache.kafka.common.security.plain.PlainLoginModule required
            username="admin" password="admin-s3cret" user_admin="admin-s3cret";
          VLTAVA_LOG_DIRS: /data
  clients: {admin: {at: "kafka:9092", sasl: PLAIN admin admin-s3cret}, anonymous: {at: "kafka:9092"}}
  expect: {start: started, client admin: writes, client anonymous: refused, brokers: "1@10.99.0.2:9092", data: /data}

# The first start leaves the data where an image that ignored the variable had it.
image-upgrade:
  compose: {services: {kafka: {image: vltava}}}
  clients: {anonymous: {at: "kafka:9092"}}
  steps:
    - stop: 0
    - {start: 0, environment: {VLTAVA_LOG_DIRS: /data}, expect: refused}
    - {copy: 0, path: /var/lib/vltava, to: /data}
    - {start: 0, environment: {VLTAVA_LISTENERS: "PLAINTEXT://:9192"}}
  says: data in /data
  expect: {start: started, client anonymous: writes, brokers: "1@10.99.0.2:9092", data: /var/lib/vltava}

helm-single-node:
  helm: {replicas: 1, controllers: 1, tls: {existingSecret: kafka-tls, clientAuth: required}}
  clients: {alice: {at: "kafka:9092", certificate: alice}, no certificate: {at: "kafka:9092", tls: true}}
  steps: [renew: 0, {client: alice, expect: writes}]
  expect:
    start: started
    client alice: writes
    client no certificate: refused
    brokers: 0@kafka-0.kafka-nodes.default.svc.cluster.local:9092
    data: /var/lib/vltava/data

helm-listener-key:
  helm:
    replicas: 1
    controllers: 1
    allowInsecure: true
    tls: {existingSecret: kafka-tls}
    config:
      listener.name.client.ssl.keystore.key: ${directory:/etc/vltava/tls:tls.key}
      listener.name.client.ssl.keystore.certificate.chain: ${directory:/etc/vltava/tls:tls.crt}
  clients: {anonymous: {at: "kafka:9092", tls: true}}
  expect:
    start: started
    client anonymous: writes
    brokers: 0@kafka-0.kafka-nodes.default.svc.cluster.local:9092
    data: /var/lib/vltava/data

helm-four-nodes:
  helm: {replicas: 4, allowInsecure: true, rack: {names: [a, b, c, a]}}
  clients: {anonymous: {at: "kafka:9092"}}
  steps:
    - stop: 2
    # A pod that started now would hold back an update, but one that is running stays ready.
    - {probe: 1, expect: [503, 200, 200]}
    - {wipe: 2, path: /var/lib/vltava/data}
    - start: 2
    - {client: anonymous, expect: writes}
  expect:
    start: started
    client anonymous: writes
    brokers: 0@kafka-0.kafka-nodes.default.svc.cluster.local:9092/a 1@kafka-1.kafka-nodes.default.svc.cluster.local:9092/b
      2@kafka-2.kafka-nodes.default.svc.cluster.local:9092/c 3@kafka-3.kafka-nodes.default.svc.cluster.local:9092/a
    data: /var/lib/vltava/data

helm-manual:
  helm: docs/containers.md#Install the chart
  values: {rack: {fromZone: true}}
  clients:
    admin: {at: "kafka:9092", tls: true, sasl: SCRAM-SHA-512 admin admin-s3cret}
    wrong password: {at: "kafka:9092", tls: true, sasl: SCRAM-SHA-512 admin node-s3cret}
    anonymous: {at: "kafka:9092", tls: true}
    only a certificate on the inter-broker port: {at: "kafka:9094", certificate: alice}
  observe: [log.retention.ms, vltava.maintenance.wait.ms]
  steps: [stop: 2, {client: admin, expect: writes}, start: 2, stop: 1, start: 1, stop: 0, start: 0, {client: admin, expect: writes}]
  expect:
    start: started
    client admin: writes
    client wrong password: refused
    client anonymous: refused
    client only a certificate on the inter-broker port: refused
    brokers: 0@kafka-0.kafka-nodes.default.svc.cluster.local:9092/zone-0 1@kafka-1.kafka-nodes.default.svc.cluster.local:9092/zone-1
      2@kafka-2.kafka-nodes.default.svc.cluster.local:9092/zone-2
    log.retention.ms: "259200000"
    vltava.maintenance.wait.ms: "60000"
    data: /var/lib/vltava/data

helm-one-controller:
  helm: {replicas: 2, controllers: 1, auth: {existingSecret: kafka-auth}}
  clients: {admin: {at: "kafka:9092", sasl: SCRAM-SHA-512 admin admin-s3cret}}
  expect:
    start: started
    client admin: writes
    brokers: 0@kafka-0.kafka-nodes.default.svc.cluster.local:9092 1@kafka-1.kafka-nodes.default.svc.cluster.local:9092
    data: /var/lib/vltava/data

helm-own-settings:
  helm:
    auth: {existingSecret: kafka-auth}
    config: {super.users: "User:ops", vltava.http.password: "${env:ADMIN_PASSWORD}", default.replication.factor: 2}
    commonLabels: {team: events}
    rack: {fromZone: true}
    topologySpreadConstraints: [{maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule}]
    serviceMonitor:
      enabled: true
      passwordSecret: {name: kafka-auth, key: admin-password}
      relabelings: [{targetLabel: env, replacement: production}]
      metricRelabelings: [{action: labeldrop, regex: client_id}]
  clients: {admin: {at: "kafka:9092", sasl: SCRAM-SHA-512 admin admin-s3cret}}
  observe: [super.users]
  steps: [stop: 2, stop: 1, {probe: 0, expect: [503, 200, 503]}]
  expect:
    start: started
    client admin: writes
    brokers: 0@kafka-0.kafka-nodes.default.svc.cluster.local:9092/zone-0 1@kafka-1.kafka-nodes.default.svc.cluster.local:9092/zone-1
      2@kafka-2.kafka-nodes.default.svc.cluster.local:9092/zone-2
    super.users: User:admin;User:vltava-node;User:ops
    data: /var/lib/vltava/data
