# The shapes of the files that Strimzi and Bitnami's Helm chart generate for a pod.
shared:
  - &strimzi |
    config.providers=strimzienv,strimzifile,strimzidir
    config.providers.strimzienv.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
    config.providers.strimzienv.param.allowlist.pattern=.*
    config.providers.strimzifile.class=org.apache.kafka.common.config.provider.FileConfigProvider
    config.providers.strimzifile.param.allowed.paths=/opt/kafka
    config.providers.strimzidir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
    config.providers.strimzidir.param.allowed.paths=/opt/kafka
    node.id=0
    log.dirs=/var/lib/kafka/data/kafka-log0
    metadata.log.dir=/var/lib/kafka/data/kafka-log0
    controller.listener.names=CONTROLPLANE-9090
    controller.quorum.voters=0@kafka-1:9090
    sasl.enabled.mechanisms=
    ssl.endpoint.identification.algorithm=HTTPS
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
    super.users=User:CN=kafka;User:CN=alice;User:carol
    listener.name.controlplane-9090.ssl.keystore.location=/secrets/kafka.keystore.p12
    listener.name.controlplane-9090.ssl.keystore.password=${strimzienv:CERTS_STORE_PASSWORD}
    listener.name.controlplane-9090.ssl.keystore.type=PKCS12
    listener.name.controlplane-9090.ssl.truststore.location=/secrets/kafka.truststore.p12
    listener.name.controlplane-9090.ssl.truststore.password=${strimzienv:CERTS_STORE_PASSWORD}
    listener.name.controlplane-9090.ssl.truststore.type=PKCS12
    listener.name.controlplane-9090.ssl.client.auth=required
  - &strimzi-broker |
    broker.rack=${strimzidir:/opt/kafka/init:rack.id}
    inter.broker.listener.name=REPLICATION-9091
    advertised.listeners=REPLICATION-9091://kafka:9091,PLAIN-9092://kafka:9092,TLS-9093://kafka:9093
    listener.security.protocol.map=CONTROLPLANE-9090:SSL,REPLICATION-9091:SSL,PLAIN-9092:SASL_PLAINTEXT,TLS-9093:SSL
    listener.name.plain-9092.sasl.enabled.mechanisms=SCRAM-SHA-512
    listener.name.plain-9092.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
    listener.name.replication-9091.ssl.keystore.location=/secrets/kafka.keystore.p12
    listener.name.replication-9091.ssl.keystore.password=${strimzienv:CERTS_STORE_PASSWORD}
    listener.name.replication-9091.ssl.keystore.type=PKCS12
    listener.name.replication-9091.ssl.truststore.location=/secrets/kafka.truststore.p12
    listener.name.replication-9091.ssl.truststore.password=${strimzienv:CERTS_STORE_PASSWORD}
    listener.name.replication-9091.ssl.truststore.type=PKCS12
    listener.name.replication-9091.ssl.client.auth=required
    listener.name.tls-9093.ssl.keystore.location=/secrets/kafka.keystore.p12
    listener.name.tls-9093.ssl.keystore.password=${strimzienv:CERTS_STORE_PASSWORD}
    listener.name.tls-9093.ssl.keystore.type=PKCS12
    listener.name.tls-9093.ssl.truststore.location=/secrets/kafka.truststore.p12
    listener.name.tls-9093.ssl.truststore.password=${strimzienv:CERTS_STORE_PASSWORD}
    listener.name.tls-9093.ssl.truststore.type=PKCS12
    listener.name.tls-9093.ssl.client.auth=required
  - &pod {environment: {CERTS_STORE_PASSWORD: store-s3cret}, files: {/opt/kafka/init/rack.id: zone-a}}
  - &strimzi-clients
    alice: {at: "kafka:9093", certificate: alice}
    bob: {at: "kafka:9093", certificate: bob}
    no certificate: {at: "kafka:9093", tls: true}
    unknown SCRAM user: {at: "kafka:9092", sasl: SCRAM-SHA-512 carol carol-s3cret}
  - &chart |
    log.dir=/bitnami/kafka/data
    logs.dir=/opt/bitnami/kafka/logs
    controller.listener.names=CONTROLLER
    controller.quorum.voters=0@kafka-1:9093
    listener.security.protocol.map=CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
    sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
    sasl.mechanism.controller.protocol=PLAIN
    listener.name.controller.sasl.enabled.mechanisms=PLAIN
    listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
      username="controller" password="controller-s3cret" user_controller="controller-s3cret";
  - &chart-broker |
    inter.broker.listener.name=INTERNAL
    advertised.listeners=CLIENT://kafka:9092,INTERNAL://kafka:9094
    sasl.mechanism.inter.broker.protocol=PLAIN
    listener.name.client.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_user1="user-s3cret";
    listener.name.client.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
    listener.name.internal.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
      username="broker" password="broker-s3cret" user_broker="broker-s3cret" user_user1="user-s3cret";
    listener.name.internal.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
      username="broker" password="broker-s3cret";
  - &chart-clients
    user1: {at: "kafka:9092", sasl: PLAIN user1 user-s3cret}
    broker's user: {at: "kafka:9092", sasl: PLAIN broker broker-s3cret}
    anonymous: {at: "kafka:9092"}

strimzi-combined:
  nodes:
    kafka:
      <<: *pod
      names: [kafka-1]
      properties:
        - *strimzi
        - *strimzi-broker
        - process.roles=broker,controller
        - listeners=CONTROLPLANE-9090://0.0.0.0:9090,REPLICATION-9091://0.0.0.0:9091,PLAIN-9092://0.0.0.0:9092,TLS-9093://0.0.0.0:9093
  clients: *strimzi-clients

strimzi-node-pools:
  nodes:
    kafka-1:
      <<: *pod
      properties:
        - *strimzi
        - process.roles=controller
        - listeners=CONTROLPLANE-9090://0.0.0.0:9090
        - advertised.listeners=CONTROLPLANE-9090://kafka-1:9090
        - listener.security.protocol.map=CONTROLPLANE-9090:SSL
    kafka:
      <<: *pod
      properties:
        - *strimzi
        - *strimzi-broker
        - node.id=1
        - process.roles=broker
        - listeners=REPLICATION-9091://0.0.0.0:9091,PLAIN-9092://0.0.0.0:9092,TLS-9093://0.0.0.0:9093
  clients: *strimzi-clients

chart-combined:
  nodes:
    kafka:
      names: [kafka-1]
      properties: [*chart, *chart-broker, node.id=0, "process.roles=controller,broker", "listeners=CLIENT://:9092,INTERNAL://:9094,CONTROLLER://:9093"]
  clients: *chart-clients

chart-separate-controller:
  nodes:
    kafka-1: {properties: [*chart, node.id=0, process.roles=controller, "listeners=CONTROLLER://:9093"]}
    kafka: {properties: [*chart, *chart-broker, node.id=100, process.roles=broker, "listeners=CLIENT://:9092,INTERNAL://:9094"]}
  clients: *chart-clients
