# The shapes of the files in Kafka's config directory, and common edits to them.
shared:
  - &tuning |
    controller.listener.names=CONTROLLER
    listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
    log.dirs=/tmp/kraft-logs
    num.network.threads=3
    num.io.threads=8
    num.recovery.threads.per.data.dir=2
    socket.send.buffer.bytes=102400
    offsets.topic.replication.factor=1
    share.coordinator.state.topic.replication.factor=1
    transaction.state.log.min.isr=1
    log.retention.hours=168
  - &combined |
    process.roles=broker,controller
    node.id=1
    listeners=PLAINTEXT://:9092,CONTROLLER://:9093
    advertised.listeners=PLAINTEXT://kafka:9092,CONTROLLER://kafka:9093
    inter.broker.listener.name=PLAINTEXT
  - &voters controller.quorum.voters=1@localhost:9093
  - &bootstrap controller.quorum.bootstrap.servers=localhost:9093
  - &controller |
    process.roles=controller
    node.id=1
    listeners=CONTROLLER://:9093
  - &broker |
    process.roles=broker
    node.id=2
    controller.quorum.bootstrap.servers=controller:9093
    listeners=PLAINTEXT://kafka:9092
    advertised.listeners=PLAINTEXT://kafka:9092
  - &clients {anonymous: {at: "kafka:9092"}}

server:
  nodes:
    kafka: {properties: [*tuning, *combined, *bootstrap], format: [--standalone]}
  clients: *clients

controller-and-broker:
  nodes:
    controller:
      properties: [*tuning, *controller, *bootstrap, "advertised.listeners=CONTROLLER://controller:9093"]
      format: [--standalone]
    kafka: {properties: [*tuning, *broker]}
  clients: *clients
  steps:
    - run: kafka-metadata-quorum --bootstrap-server kafka:9092 describe --status | grep controller:9093

inter-broker-listener-on-controller:
  nodes:
    controller: {properties: [*tuning, *controller, "controller.quorum.voters=1@controller:9093", inter.broker.listener.name=PLAINTEXT]}
    kafka: {properties: [*tuning, *broker, "controller.quorum.voters=1@controller:9093"]}
  clients: *clients

voters-and-bootstrap-servers:
  nodes:
    kafka: {properties: [*tuning, *combined, *voters, *bootstrap]}
  clients: *clients

only-bootstrap-servers:
  nodes:
    kafka-1: {properties: [*tuning, *controller, &three "controller.quorum.bootstrap.servers=kafka-1:9093,kafka-2:9093,kafka-3:9093"]}
    kafka-2: {properties: [*tuning, *controller, *three, node.id=2]}
    kafka-3: {properties: [*tuning, *controller, *three, node.id=3]}
  clients: *clients
  waits: To create one, set controller.quorum.voters=
  differs:
    start: waits and says why
    reason: Kafka refuses in its format step. Vltava has none, so it waits a minute in case these nodes join an existing cluster.

advertised-without-host:
  nodes:
    kafka:
      names: [kafka.example.test]
      properties: [*tuning, *combined, *voters, "advertised.listeners=PLAINTEXT://:9092"]
  clients: *clients

lowercase-listener-names:
  nodes:
    kafka:
      ports: [9094]
      properties:
        - *tuning
        - *combined
        - *voters
        - listeners=outside://:9094,inside://:9092,CONTROLLER://:9093
        - advertised.listeners=outside://localhost:9094,inside://kafka:9092
        - listener.security.protocol.map=outside:PLAINTEXT,inside:PLAINTEXT,CONTROLLER:PLAINTEXT
        - inter.broker.listener.name=inside
  clients: {host: {at: "localhost:9094"}}

latin-1-comment:
  nodes:
    kafka: {properties: ["# Z\xfcrich", *tuning, *combined, *voters]}
  clients: *clients

unrelated-variables:
  nodes:
    kafka:
      properties: [*tuning, *combined, *voters]
      environment: {VLTAVA_METRICS_PORT: "tcp://127.0.0.1:19092", VLTAVA_METRICS_SERVICE_HOST: 127.0.0.1, KAFKA_NUM_PARTITIONS: "9"}
  clients: *clients
  observe: [num.partitions]

password-broken-across-lines:
  nodes:
    kafka: {properties: [*tuning, *combined, *voters, "ssl.key.password=first-half\nsecond-half-s3cret"]}
  clients: *clients

password-after-backslash:
  nodes:
    kafka: {properties: [*tuning, *combined, *voters, "num.partitions=1\\\nssl.key.password=s3cret"]}
  clients: *clients
