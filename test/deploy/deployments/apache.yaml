# Compose files for apache/kafka.
shared:
  - &environment
    KAFKA_NODE_ID: 1
    KAFKA_PROCESS_ROLES: broker,controller
    KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
    KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
    KAFKA_INTER_BROKER_LISTENER_NAME: DOCKER
    KAFKA_LISTENERS: DOCKER://:19092,CONTROLLER://:9093,ON_HOST://:9092
    KAFKA_ADVERTISED_LISTENERS: DOCKER://kafka:19092,ON_HOST://localhost:9092
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: DOCKER:PLAINTEXT,CONTROLLER:PLAINTEXT,ON_HOST:PLAINTEXT
    KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  - &service {image: "apache/kafka:4.3.1", ports: ["9092:9092"]}
  - &host {at: "localhost:9092"}

unconfigured:
  compose:
    services:
      kafka:
        <<: *service
        x-kafka:
          environment:
            KAFKA_NODE_ID: "1"
            KAFKA_PROCESS_ROLES: broker,controller
            KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
            KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
            KAFKA_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
            KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://localhost:9092
            KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
  clients: {host: *host}
  observe: [cluster.id]

manual:
  compose: docs/containers.md
  clients: {host: *host}
  observe: [cluster.id]
  takeover: true
  steps:
    - run: /opt/kafka/bin/kafka-console-consumer.sh --bootstrap-server kafka:9092 --topic orders --from-beginning --max-messages 1 | grep record
    - stop: 0
    - {start: 0, environment: {CLUSTER_ID: b3RoZXItY2x1c3Rlci1pZA}, expect: refused}
  says: vltava.cluster.id (CLUSTER_ID) is b3RoZXItY2x1c3Rlci1pZA

leftover-variables:
  compose:
    services:
      kafka:
        <<: *service
        environment:
          <<: *environment
          KAFKA_NUM_PARTITIONS: 4
          KAFKA_CFG_NUM_PARTITIONS: 9
          KAFKA_MAX_REQUEST_SIZE: 2000000
          KAFKA_CREATE_TOPICS: "orders:1:1"
          KAFKA_SECURITY_PROTOCOL: PLAINTEXT
          KAFKA_HEAP_OPTS: -Xmx1g
          KAFKA_PORT: tcp://127.0.0.1:9092
          KAFKA_SERVICE_HOST: 127.0.0.1
        healthcheck: {test: "/opt/kafka/bin/kafka-broker-api-versions.sh --bootstrap-server localhost:9092 || exit 1"}
  clients: {host: *host, network: {at: "kafka:19092"}}
  observe: [num.partitions]
  says: KAFKA_CREATE_TOPICS

mounted-file:
  compose:
    services:
      kafka:
        <<: *service
        environment: *environment
        configs: [{source: server, target: /mnt/shared/config/server.properties}]
    configs:
      server: {content: "node.id=7\nnum.partitions=5\nlog.dir=/var/lib/kafka/data\n"}
  clients: {host: *host}
  observe: [num.partitions]

escaped-names:
  compose:
    services:
      kafka:
        <<: *service
        environment:
          <<: *environment
          KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: DOCKER:PLAINTEXT,CONTROLLER:PLAINTEXT,ON_HOST:SASL_PLAINTEXT
          KAFKA_CONFIG_PROVIDERS: env
          KAFKA_CONFIG_PROVIDERS_ENV_CLASS: org.apache.kafka.common.config.provider.EnvVarConfigProvider
          KAFKA_BOB_PASSWORD: bob-s3cret
          KAFKA_LISTENER_NAME_ON__HOST_SASL_ENABLED_MECHANISMS: PLAIN,SCRAM-SHA-256
          KAFKA_LISTENER_NAME_ON__HOST_SCRAM___SHA___256_SASL_JAAS_CONFIG: org.apache.kafka.common.security.scram.ScramLoginModule required;
          KAFKA_LISTENER_NAME_ON__HOST_PLAIN_SASL_JAAS_CONFIG: |
            org.apache.kafka.common.security.plain.PlainLoginModule required \
              user_alice="\u0061lice$$s3cret" \
              user_bob="$${env:KAFKA_BOB_PASSWORD}";
  clients:
    alice: {<<: *host, sasl: PLAIN alice alice$s3cret}
    bob: {<<: *host, sasl: PLAIN bob bob-s3cret}
    unknown SCRAM user: {<<: *host, sasl: SCRAM-SHA-256 bob bob-s3cret}
    anonymous: *host

three-nodes:
  compose:
    services:
      kafka-1:
        <<: *service
        environment: &three
          <<: *environment
          CLUSTER_ID: dGhyZWUtbm9kZXMtaGVyZQ
          KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
          KAFKA_ADVERTISED_LISTENERS: DOCKER://kafka-1:19092,ON_HOST://localhost:9092
          KAFKA_DEFAULT_REPLICATION_FACTOR: 3
      kafka-2:
        <<: *service
        ports: ["9192:9092"]
        environment: {<<: *three, KAFKA_NODE_ID: 2, KAFKA_ADVERTISED_LISTENERS: "DOCKER://kafka-2:19092,ON_HOST://localhost:9192"}
      kafka-3:
        <<: *service
        ports: ["9292:9092"]
        environment: {<<: *three, KAFKA_NODE_ID: 3, KAFKA_ADVERTISED_LISTENERS: "DOCKER://kafka-3:19092,ON_HOST://localhost:9292"}
  in_order: true
  clients: {host: *host}
  observe: [cluster.id]
  # A voter that has lost its disk must not vote before it has caught up, even though it knows the cluster id.
  steps:
    - stop: 2
    - kill: 1
    - {wipe: 2, path: /tmp/kafka-logs}
    - {start: 2, creates: /tmp/kafka-logs/.vltava_catching_up}
    - start: 1
    - {client: host, expect: writes}

separate-controller:
  compose:
    services:
      kafka:
        <<: *service
        environment:
          <<: *environment
          KAFKA_PROCESS_ROLES: broker
          KAFKA_CONTROLLER_QUORUM_VOTERS: 9@controller:9093
          KAFKA_LISTENERS: ""
        x-kafka: {environment: {KAFKA_LISTENERS: "DOCKER://0.0.0.0:19092,ON_HOST://0.0.0.0:9092"}}
      controller:
        image: apache/kafka:4.3.1
        environment:
          KAFKA_NODE_ID: 9
          KAFKA_PROCESS_ROLES: controller
          KAFKA_LISTENERS: CONTROLLER://:9093
          KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
          KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
          KAFKA_CONTROLLER_QUORUM_VOTERS: 9@controller:9093
  clients: {host: *host}
  observe: [cluster.id]

format-in-command:
  compose:
    services:
      kafka:
        <<: *service
        command:
          - sh
          - -ec
          - |
            /opt/kafka/bin/kafka-storage.sh format --config /server.properties --standalone --ignore-formatted \
              --cluster-id "$$(/opt/kafka/bin/kafka-storage.sh random-uuid)" --add-scram 'SCRAM-SHA-512=[name=alice,password=alice-s3cret]'
            exec /opt/kafka/bin/kafka-server-start.sh /server.properties --override num.io.threads=2
        configs: [{source: server, target: /server.properties}]
        x-kafka: {file: /server.properties, format: [--standalone, "--add-scram=SCRAM-SHA-512=[name=alice,password=alice-s3cret]"]}
    configs:
      server:
        content: |
          node.id=1
          process.roles=broker,controller
          controller.quorum.bootstrap.servers=localhost:9093
          controller.listener.names=CONTROLLER
          listeners=CLIENT://kafka:9092,CONTROLLER://localhost:9093,PLAINTEXT://localhost:9094
          advertised.listeners=CLIENT://localhost:9092,PLAINTEXT://localhost:9094
          listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
          sasl.enabled.mechanisms=SCRAM-SHA-512
          listener.name.client.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
          log.dirs=/var/lib/kafka/data
  clients: {alice: {<<: *host, sasl: SCRAM-SHA-512 alice alice-s3cret}, anonymous: *host}

misspelled-authorizer:
  compose:
    services:
      kafka:
        <<: *service
        environment: {<<: *environment, KAFKA_AUTHORIZER_CLASS: org.apache.kafka.metadata.authorizer.StandardAuthorizer}
  clients: {anonymous: *host}
  says: did you mean authorizer.class.name?
  differs: {start: refused, reason: Kafka ignores the variable and runs without the authorizer that was asked for.}

bitnami-variables:
  compose:
    services:
      kafka: {<<: *service, environment: {KAFKA_CFG_PROCESS_ROLES: "broker,controller"}}
  clients: {host: *host}
  says: need the bitnami image
