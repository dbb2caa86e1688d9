# The variables, steps and awaited log lines of Testcontainers' Kafka modules: Java 2.0, Go 0.40, Python 4.15, Node 12.2 and
# Rust 0.16. Each advertises a published port that is not reachable within the container.
shared:
  - &broker
    KAFKA_BROKER_ID: 1
    KAFKA_LISTENERS: PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092
    KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:32771,BROKER://kafka:9092
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT
    KAFKA_INTER_BROKER_LISTENER_NAME: BROKER
    KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
    KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: 1
    KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
    KAFKA_LOG_FLUSH_INTERVAL_MESSAGES: "9223372036854775807"
    KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
  - &zookeeper {<<: *broker, KAFKA_ZOOKEEPER_CONNECT: "localhost:2181", KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE: "false"}
  - &quorum
    <<: *broker
    CLUSTER_ID: 4L6g3nShT-eMCtK--X86sw
    KAFKA_LISTENERS: PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
    KAFKA_PROCESS_ROLES: broker,controller
    KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
    KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9094
  - &kraft {<<: *quorum, KAFKA_NODE_ID: 1}
  - &expected {start: started, client host: writes, brokers: "1@localhost:32771", data: /var/lib/kafka/data}
  - &works {clients: {host: {at: "localhost:32771"}}, expect: *expected}

java-apache:
  <<: *works
  says: "Transitioning from RECOVERY to RUNNING"
  compose:
    services:
      kafka:
        image: apache/kafka
        ports: ["32771:9093"]
        environment: *kraft
        command:
          - bash
          - -c
          - |
            /etc/kafka/docker/run
  expect: {<<: *expected, data: /tmp/kafka-logs}

java-confluent:
  <<: *works
  says: "Transitioning from RECOVERY to RUNNING"
  compose:
    services:
      kafka:
        image: confluentinc/cp-kafka
        ports: ["32771:9093"]
        environment: *kraft
        command:
          - bash
          - -c
          - |
            /etc/confluent/docker/run

rust:
  <<: *works
  says: "Kafka Server started"
  compose:
    services:
      kafka:
        image: apache/kafka
        ports: ["32771:9093"]
        environment: *quorum
        command:
          - bash
          - -c
          - |
            /etc/kafka/docker/run
  expect: {<<: *expected, data: /tmp/kafka-logs}

go:
  <<: *works
  says: "Transitioning from RECOVERY to RUNNING"
  compose:
    services:
      kafka:
        image: confluentinc/cp-kafka
        ports: ["32771:9093"]
        environment: {<<: *kraft, CLUSTER_ID: test-cluster, KAFKA_REST_BOOTSTRAP_SERVERS: "PLAINTEXT://0.0.0.0:9093"}
        command:
          - bash
          - -c
          - |
            . /etc/confluent/docker/bash-config
            sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure
            echo 'kafka-storage format --ignore-formatted -t "$$(kafka-storage random-uuid)" -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure
            echo '' > /etc/confluent/docker/ensure
            /etc/confluent/docker/configure
            /etc/confluent/docker/launch

python:
  <<: *works
  says: "[KafkaServer id=1] started"
  compose:
    services:
      kafka:
        image: confluentinc/cp-kafka
        ports: ["32771:9093"]
        environment: *zookeeper
        command:
          - bash
          - -c
          - |
            printf 'clientPort=2181\ndataDir=/var/lib/zookeeper/data\n' > zookeeper.properties
            zookeeper-server-start zookeeper.properties &
            export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:32771,BROKER://$$(hostname -i):9092
            . /etc/confluent/docker/bash-config
            /etc/confluent/docker/configure
            /etc/confluent/docker/launch

python-kraft:
  <<: *works
  says: "Kafka Server started"
  compose:
    services:
      kafka:
        image: confluentinc/cp-kafka
        ports: ["32771:9093"]
        environment: {<<: *kraft, CLUSTER_ID: MkU3OEVBNTcwNTJENDM2Qk}
        command:
          - bash
          - -c
          - |
            sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure
            echo 'kafka-storage format --ignore-formatted -t MkU3OEVBNTcwNTJENDM2Qk -c /etc/kafka/kafka.properties' >> /etc/confluent/docker/configure
            . /etc/confluent/docker/bash-config
            /etc/confluent/docker/configure
            /etc/confluent/docker/launch

node-and-older-java:
  <<: *works
  says: "[KafkaServer id=1] started"
  compose:
    services:
      kafka:
        image: confluentinc/cp-kafka
        ports: ["32771:9093"]
        environment: *zookeeper
        command:
          - bash
          - -c
          - |
            echo '' > /etc/confluent/docker/ensure
            printf 'clientPort=2181\ndataDir=/var/lib/zookeeper/data\n' > zookeeper.properties
            zookeeper-server-start zookeeper.properties &
            /etc/confluent/docker/run
  steps: [{run: ": </dev/tcp/kafka/2181"}]

node-kraft-with-a-user:
  <<: *works
  says: "Kafka Server started"
  compose:
    services:
      kafka:
        image: confluentinc/cp-kafka
        ports: ["32771:9093"]
        environment: *kraft
        command:
          - bash
          - -c
          - |
            echo 'kafka-storage format --ignore-formatted -t 4L6g3nShT-eMCtK--X86sw -c /etc/kafka/kafka.properties --add-scram "SCRAM-SHA-512=[name=app,password=s3cret]"' >> /etc/confluent/docker/configure
            /etc/confluent/docker/run
  steps: [{run: "vltava user list --bootstrap kafka:9092 | grep app"}]

appended-settings:
  <<: *works
  says: "Kafka Server started"
  compose:
    services:
      kafka:
        image: confluentinc/cp-kafka
        ports: ["32771:9093"]
        environment: {<<: *kraft, KAFKA_LOG_RETENTION_MS: 1000}
        command:
          - bash
          - -c
          - |
            /etc/confluent/docker/configure
            echo log.retention.ms=987654321 >> /etc/kafka/kafka.properties
            /etc/confluent/docker/ensure
            /etc/confluent/docker/launch
  steps:
    - run: "vltava config describe --broker 1 --all --bootstrap kafka:9092 | grep 987654321"
    - run: "vltava cluster describe --bootstrap kafka:9092 | grep 4L6g3nShT-eMCtK--X86sw"
