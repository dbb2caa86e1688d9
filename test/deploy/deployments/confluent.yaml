# Compose files for confluentinc/cp-kafka.
shared:
  - &environment
    CLUSTER_ID: Y29uZmx1ZW50LWltYWdlcw
    KAFKA_NODE_ID: 1
    KAFKA_PROCESS_ROLES: broker,controller
    KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:29093
    KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
    KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT,SSL:SSL,SASL_SSL:SASL_SSL
    KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  - &keystore
    KAFKA_SSL_KEYSTORE_FILENAME: kafka.keystore.jks
    KAFKA_SSL_KEYSTORE_CREDENTIALS: password
    KAFKA_SSL_KEY_CREDENTIALS: password
  - &derived-keystore
    KAFKA_SSL_KEYSTORE_LOCATION: /etc/kafka/secrets/kafka.keystore.jks
    KAFKA_SSL_KEYSTORE_PASSWORD: store-s3cret
    KAFKA_SSL_KEY_PASSWORD: store-s3cret
  - &truststore
    KAFKA_SSL_TRUSTSTORE_LOCATION: /etc/kafka/secrets/kafka.truststore.jks
    KAFKA_SSL_TRUSTSTORE_PASSWORD: store-s3cret
  - &service {image: confluentinc/cp-kafka, ports: ["9092:9092"], volumes: ["./secrets:/etc/kafka/secrets"]}
  - &host {at: "localhost:9092"}

single-node:
  compose:
    services:
      kafka:
        <<: *service
        command: [bash, -c, exec /etc/confluent/docker/run]
        environment:
          <<: *environment
          KAFKA_LISTENERS: PLAINTEXT://kafka:29092,CONTROLLER://kafka:29093,PLAINTEXT_HOST://0.0.0.0:9092
          KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:29092,PLAINTEXT_HOST://localhost:9092
          KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
          KAFKA_JMX_PORT: 9101
          KAFKA_JMX_HOSTNAME: localhost
          KAFKA_LOG4J_LOGGERS: kafka.controller=WARN
          KAFKA_CONFLUENT_LICENSE_TOPIC_REPLICATION_FACTOR: 1
        healthcheck: {test: [CMD, kafka-topics, --bootstrap-server, "kafka:29092", --list]}
  clients: {host: *host, network: {at: "kafka:29092"}}
  observe: [cluster.id, group.initial.rebalance.delay.ms]
  takeover: true

mtls-jks:
  compose:
    services:
      kafka:
        <<: *service
        environment:
          <<: [*environment, *keystore]
          KAFKA_LISTENERS: SSL://:9092,CONTROLLER://:29093
          KAFKA_ADVERTISED_LISTENERS: SSL://localhost:9092
          KAFKA_SECURITY_INTER_BROKER_PROTOCOL: SSL
          KAFKA_SSL_TRUSTSTORE_FILENAME: kafka.truststore.jks
          KAFKA_SSL_TRUSTSTORE_CREDENTIALS: password
          KAFKA_SSL_CLIENT_AUTH: required
          KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM: " "
          KAFKA_SSL_PRINCIPAL_MAPPING_RULES: RULE:^CN=(\\w+)$$/$$1/U,DEFAULT
          KAFKA_AUTHORIZER_CLASS_NAME: org.apache.kafka.metadata.authorizer.StandardAuthorizer
          KAFKA_SUPER_USERS: User:ANONYMOUS;User:KAFKA;User:ALICE
        x-kafka: {environment: {<<: [*derived-keystore, *truststore]}}
  clients:
    alice: {<<: *host, certificate: alice}
    bob: {<<: *host, certificate: bob}
    other CA: {<<: *host, certificate: untrusted}
    no certificate: {<<: *host, tls: true}

sasl-ssl-jaas-file:
  compose:
    services:
      kafka:
        <<: *service
        environment:
          <<: [*environment, *keystore, *truststore]
          KAFKA_LISTENERS: SASL_SSL://:9092,CONTROLLER://:29093
          KAFKA_ADVERTISED_LISTENERS: SASL_SSL://localhost:9092
          KAFKA_INTER_BROKER_LISTENER_NAME: SASL_SSL
          KAFKA_SASL_ENABLED_MECHANISMS: PLAIN
          KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL: PLAIN
          KAFKA_OPTS: -Djava.security.auth.login.config=/etc/kafka/jaas.conf
        configs: [{source: jaas, target: /etc/kafka/jaas.conf}]
        x-kafka: {environment: *derived-keystore}
    configs:
      jaas:
        content: |
          KafkaServer {
            org.apache.kafka.common.security.plain.PlainLoginModule required
            username="admin" password="admin-s3cret"
            user_admin="admin-s3cret"
            // user_bob="bob-s3cret"
            user_alice="alice-s3cret";
          };
          Client {};
  clients:
    alice: {<<: *host, tls: true, sasl: PLAIN alice alice-s3cret}
    commented out: {<<: *host, tls: true, sasl: PLAIN bob bob-s3cret}
    anonymous: {<<: *host, tls: true}

# Kafka 4 has no ZooKeeper mode to compare with.
zookeeper:
  zookeeper: true
  says: waiting for ZooKeeper
  compose:
    services:
      kafka:
        <<: *service
        environment:
          KAFKA_BROKER_ID: 1
          KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
          KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:29092,PLAINTEXT_HOST://localhost:9092
          KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
          KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
  clients: {host: *host}
  expect: {start: started, client host: writes, brokers: "1@localhost:9092", data: /var/lib/kafka/data}
