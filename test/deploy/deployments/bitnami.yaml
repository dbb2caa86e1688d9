# Compose files for bitnami/kafka.
shared:
  - &environment
    KAFKA_CFG_NODE_ID: 0
    KAFKA_CFG_PROCESS_ROLES: controller,broker
    KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka:9093
    KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
    KAFKA_CFG_INTER_BROKER_LISTENER_NAME: CLIENT
    KAFKA_CFG_LISTENERS: CLIENT://:9092,CONTROLLER://:9093
    KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,CLIENT:PLAINTEXT
  - &service {image: bitnami/kafka}
  - &kafka {at: "kafka:9092"}

single-node:
  compose:
    services:
      kafka:
        <<: *service
        environment:
          - ALLOW_PLAINTEXT_LISTENER=yes
          - KAFKA_ENABLE_KRAFT=yes
          - KAFKA_KRAFT_CLUSTER_ID=abcdefghijklmnopqrstuv
          - KAFKA_NODE_ID_COMMAND=echo $$((2 + 3))
          - KAFKA_NUM_PARTITIONS=3
          - KAFKA_CFG_PROCESS_ROLES=controller,broker
          - KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=5@127.0.0.1:9093
          - KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
          - KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093
          - KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://:9092
        healthcheck: {test: "kafka-topics.sh --bootstrap-server kafka:9092 --list"}
        x-kafka: {properties: [node.id=5, num.partitions=3]}
  clients: {anonymous: *kafka}
  observe: [cluster.id, num.partitions]
  takeover: true

sasl-users:
  compose:
    services:
      kafka:
        <<: *service
        environment:
          <<: *environment
          KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:SASL_PLAINTEXT,CLIENT:SASL_PLAINTEXT
          KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL: PLAIN
          KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
          KAFKA_CONTROLLER_PASSWORD: controller-s3cret
          KAFKA_INTER_BROKER_USER: broker
          KAFKA_INTER_BROKER_PASSWORD: broker-s3cret
          KAFKA_CLIENT_USERS: alice,bob
          KAFKA_CLIENT_PASSWORDS_FILE: /run/secrets/passwords
        configs: [{source: passwords, target: /run/secrets/passwords}]
        x-kafka:
          properties:
            - sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
            - listener.name.controller.sasl.enabled.mechanisms=PLAIN
            - listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required
              username="controller_user" password="controller-s3cret" user_controller_user="controller-s3cret";
            - listener.name.client.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required
              username="broker" password="broker-s3cret" user_broker="broker-s3cret" user_alice="alice-s3cret" user_bob="bob-s3cret";
            - listener.name.client.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
            - listener.name.client.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
          format:
            - --add-scram=SCRAM-SHA-256=[name=alice,password=alice-s3cret]
            - --add-scram=SCRAM-SHA-512=[name=alice,password=alice-s3cret]
            - --add-scram=SCRAM-SHA-256=[name=bob,password=bob-s3cret]
            - --add-scram=SCRAM-SHA-512=[name=bob,password=bob-s3cret]
    configs:
      passwords: {content: "alice-s3cret,bob-s3cret\n"}
  clients:
    alice: {<<: *kafka, sasl: PLAIN alice alice-s3cret}
    alice with SCRAM: {<<: *kafka, sasl: SCRAM-SHA-256 alice alice-s3cret}
    bob with SCRAM: {<<: *kafka, sasl: SCRAM-SHA-512 bob bob-s3cret}
    wrong password: {<<: *kafka, sasl: SCRAM-SHA-512 bob alice-s3cret}
    default user: {<<: *kafka, sasl: PLAIN user bitnami}
    controller's user: {<<: *kafka, sasl: PLAIN controller_user controller-s3cret}
  takeover: true
  steps:
    - run: vltava user remove bob -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=alice -X sasl.password=alice-s3cret
    - stop: 0
    - start: 0
    - {client: alice with SCRAM, expect: writes}
    - {client: bob with SCRAM, expect: refused}

jks:
  compose:
    services:
      kafka:
        <<: *service
        volumes: ["./secrets:/opt/bitnami/kafka/config/certs:ro"]
        environment:
          <<: *environment
          KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:SSL,CLIENT:SSL
          KAFKA_CERTIFICATE_PASSWORD: store-s3cret
        x-kafka:
          properties:
            - ssl.client.auth=required
            - ssl.keystore.location=/opt/bitnami/kafka/config/certs/kafka.keystore.jks
            - ssl.keystore.password=store-s3cret
            - ssl.truststore.location=/opt/bitnami/kafka/config/certs/kafka.truststore.jks
            - ssl.truststore.password=store-s3cret
  clients: &certificates
    alice: {<<: *kafka, certificate: alice}
    no certificate: {<<: *kafka, tls: true}
    plaintext: *kafka

pem:
  compose:
    services:
      kafka:
        <<: *service
        volumes: ["./secrets:/bitnami/kafka/config/certs:ro"]
        environment:
          <<: *environment
          KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:SSL,CLIENT:SSL
          KAFKA_TLS_TYPE: PEM
          KAFKA_TLS_CLIENT_CLIENT_AUTH: none
        x-kafka:
          properties:
            - ssl.client.auth=required
            - listener.name.client.ssl.client.auth=none
            - ssl.keystore.type=PEM
            - ssl.keystore.location=/bitnami/kafka/config/certs/kafka.pem
            - ssl.truststore.type=PEM
            - ssl.truststore.location=/bitnami/kafka/config/certs/kafka.truststore.pem
  clients: *certificates

mounted-files:
  compose:
    services:
      kafka:
        <<: *service
        environment: {KAFKA_CFG_NUM_PARTITIONS: 9}
        configs:
          - {source: server, target: /bitnami/kafka/config/server.properties}
          - {source: jaas, target: /bitnami/kafka/config/kafka_jaas.conf}
        x-kafka:
          file: /bitnami/kafka/config/server.properties
          environment: {KAFKA_OPTS: -Djava.security.auth.login.config=/bitnami/kafka/config/kafka_jaas.conf}
    configs:
      server:
        content: |
          node.id=0
          process.roles=controller,broker
          controller.quorum.voters=0@kafka:9093
          controller.listener.names=CONTROLLER
          listeners=CLIENT://:9092,CONTROLLER://:9093,PLAINTEXT://:9094
          listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
          sasl.enabled.mechanisms=PLAIN
          log.dir=/bitnami/kafka/data
      jaas:
        content: KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="alice-s3cret"; };
  clients:
    alice: {<<: *kafka, sasl: PLAIN alice alice-s3cret}
    default user: {<<: *kafka, sasl: PLAIN user bitnami}
  observe: [num.partitions]

initial-controllers:
  compose:
    services:
      kafka-1: &dynamic-service
        <<: *service
        environment: &dynamic
          KAFKA_KRAFT_CLUSTER_ID: ZHluYW1pYy1xdW9ydW0tMQ
          KAFKA_INITIAL_CONTROLLERS: &initial 1@kafka-1:9093:ZGlyZWN0b3J5LW9uZS0wMQ,2@kafka-2:9093:ZGlyZWN0b3J5LXR3by0wMg
          KAFKA_CFG_NODE_ID: 1
          KAFKA_CFG_PROCESS_ROLES: controller,broker
          KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: kafka-1:9093,kafka-2:9093
          KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
          KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
        x-kafka: {format: [--initial-controllers, *initial]}
      kafka-2: {<<: *dynamic-service, environment: {<<: *dynamic, KAFKA_CFG_NODE_ID: 2}}
  in_order: true
  clients: {anonymous: {at: "kafka-1:9092"}}
  observe: [cluster.id]
  steps: [stop: 1, start: 1, {client: anonymous, expect: writes}]

authorizer-without-prefix:
  compose:
    services:
      kafka:
        <<: *service
        environment: {<<: *environment, KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer}
  clients: {anonymous: *kafka}
  says: KAFKA_CFG_AUTHORIZER_CLASS_NAME
  differs: {start: refused, reason: The image ignores the variable and runs without the authorizer that was asked for.}
