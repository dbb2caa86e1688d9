# Files with TLS, SASL, OAuth and config providers, correct and faulty.
shared:
  - &node |
    # One node with a secured listener for clients
    process.roles=broker,controller
    node.id=1
    log.dirs=/var/lib/kafka/data
    controller.quorum.voters=1@localhost:9093
    controller.listener.names=CONTROLLER
    inter.broker.listener.name=INTERNAL
    listeners=CLIENTS://:9092,CONTROLLER://localhost:9093,INTERNAL://localhost:9094
    advertised.listeners=CLIENTS://kafka:9092,INTERNAL://localhost:9094
  - &sasl |
    listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT
    sasl.enabled.mechanisms=PLAIN
  - &alice listener.name.clients.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="alice-s3cret";
  - &providers |
    config.providers=env,file,dir
    config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
    config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
    config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
    listener.name.clients.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
      user_admin="${env:ADMIN_PASSWORD}" user_alice="${file:/run/users.properties:alice}" user_bob="${dir:/run/users:bob}";
  - &provided {/run/users.properties: alice=alice-s3cret, /run/users/bob: bob-s3cret}
  - &tls |
    listener.security.protocol.map=CLIENTS:SSL,CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT
    ssl.keystore.type=PEM
    ssl.keystore.location=/secrets/kafka.pem
    ssl.truststore.type=PEM
    ssl.truststore.location=/secrets/ca.crt
  - &oauth |
    sasl.enabled.mechanisms=OAUTHBEARER
    sasl.oauthbearer.expected.issuer=https://idp
    sasl.oauthbearer.expected.audience=kafka
    listener.name.clients.oauthbearer.sasl.server.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler
    listener.name.clients.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;
  - &allowed
    KAFKA_OPTS: -Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=https://idp:8443/keys,http://idp:8080/keys,file:///secrets/jwks.json
  - &kafka {at: "kafka:9092"}
  - &passwords
    alice: {<<: *kafka, sasl: PLAIN alice alice-s3cret}
    bob: {<<: *kafka, sasl: PLAIN bob bob-s3cret}
    anonymous: *kafka
  - &certificates
    alice: {<<: *kafka, certificate: alice}
    no certificate: {<<: *kafka, tls: true}
  - &tokens
    valid: {<<: *kafka, token: {}}
    expired: {<<: *kafka, token: {iat: 1000, exp: 2000}}
    other audience: {<<: *kafka, token: {aud: billing}}
    issuer list: {<<: *kafka, token: {iss: ["https://idp"]}}
    encryption key: {<<: *kafka, token: {key: enc}}

providers:
  nodes:
    kafka: {properties: [*node, *sasl, *providers], files: *provided, environment: {ADMIN_PASSWORD: admin-s3cret}}
  clients: &placeholders
    <<: *passwords
    admin: {<<: *kafka, sasl: PLAIN admin admin-s3cret}
    placeholder as password: {<<: *kafka, sasl: "PLAIN admin ${env:ADMIN_PASSWORD}"}

unresolved-placeholder:
  nodes:
    kafka: {properties: [*node, *sasl, *providers], files: *provided}
  clients: *placeholders
  says: the environment variable is not set
  differs: {start: refused, reason: Kafka accepts the text of the placeholder as the password.}

carriage-returns:
  nodes:
    kafka: {properties: [*node, *sasl, *alice], newline: "\r", environment: {HOME: /tmp}}
  clients: *passwords

unmapped-controller-listener:
  nodes:
    kafka: {properties: [*node, *tls, ssl.client.auth=required, "listener.security.protocol.map=CLIENTS:SSL,INTERNAL:SSL"]}
  clients: *certificates
  says: CONTROLLER has no protocol

misspelled-listener-prefix:
  nodes:
    kafka: {properties: [*node, *tls, listener.name.client.ssl.client.auth=required]}
  clients: *certificates
  says: is for listener CLIENT
  differs: {start: refused, reason: Kafka ignores the setting and admits clients without a certificate.}

missing-principal-builder:
  nodes:
    kafka: {properties: [*node, *tls, listener.name.clients.principal.builder.class=com.example.Principals]}
  clients: *certificates
  says: Java plugins are not supported

missing-callback-handler:
  nodes:
    kafka: {properties: [*node, *sasl, *alice, listener.name.clients.plain.sasl.server.callback.handler.class=com.example.Ldap]}
  clients: *passwords
  says: Java plugins are not supported

jaas-file-per-listener:
  nodes:
    kafka:
      properties: [*node, *sasl]
      environment: {KAFKA_OPTS: -Xss1m -Djava.security.auth.login.config=/config/jaas.conf}
      files:
        /config/jaas.conf: |
          /* The listener's section replaces the general one. */
          KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="bob-s3cret"; };
          clients.KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="alice-s3cret"; };
  clients: *passwords

jks:
  nodes:
    kafka:
      properties:
        - *node
        - listener.security.protocol.map=CLIENTS:SSL,CONTROLLER:SSL,INTERNAL:SSL
        - ssl.client.auth=required
        - ssl.keystore.location=/secrets/kafka.keystore.jks
        - ssl.keystore.password=store-s3cret
        - ssl.truststore.location=/secrets/kafka.truststore.jks
  clients: *certificates

old-tls-versions:
  nodes:
    kafka: {properties: [*node, *tls, "ssl.enabled.protocols=TLSv1.2,TLSv1.1,TLSv1"]}
  clients: *certificates
  says: TLSv1.1

key-with-3des:
  nodes:
    kafka: {properties: [*node, *tls, ssl.keystore.location=/secrets/kafka-3des.pem, ssl.key.password=store-s3cret]}
  clients: *certificates

key-with-hmac-sha1:
  nodes:
    kafka: {properties: [*node, *tls, ssl.keystore.location=/secrets/kafka-sha1.pem, ssl.key.password=store-s3cret]}
  clients: *certificates

client-certificates:
  nodes:
    kafka: {properties: [*node, *tls, ssl.client.auth=required]}
  clients:
    <<: *certificates
    P-521: {<<: *kafka, certificate: p521}
    version 1 under an intermediate: {<<: *kafka, certificate: v1}
    any extended key usage: {<<: *kafka, certificate: any-usage}
    CA flag: {<<: *kafka, certificate: ca-true}
    only for servers: {<<: *kafka, certificate: server-only}
    other CA: {<<: *kafka, certificate: untrusted}

oauth-https:
  nodes:
    kafka:
      environment: *allowed
      properties:
        - *node
        - *sasl
        - *oauth
        - sasl.oauthbearer.jwks.endpoint.url=https://idp:8443/keys
        - listener.name.clients.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required
          unsecuredLoginStringClaim_sub="unused" ssl.truststore.location="/secrets/ca.crt" ssl.truststore.type="PEM";
  clients: *tokens

oauth-file:
  nodes:
    kafka: {environment: *allowed, properties: [*node, *sasl, *oauth, "sasl.oauthbearer.jwks.endpoint.url=file:///secrets/jwks.json"]}
  clients: *tokens

oauth-http:
  nodes:
    kafka: {environment: *allowed, properties: [*node, *sasl, *oauth, &http "sasl.oauthbearer.jwks.endpoint.url=http://idp:8080/keys"]}
  clients: *tokens
  says: vltava.sasl.oauthbearer.jwks.allow.http
  differs: {start: refused, reason: Anyone on the network path could replace the signing keys. The error names the setting that allows it.}

oauth-http-allowed:
  nodes:
    kafka: {environment: *allowed, properties: [*node, *sasl, *oauth, *http, vltava.sasl.oauthbearer.jwks.allow.http=true]}
  clients: *tokens
