//! The cases. `@/FILE` is a file of `Node::start`, `<FILE` its content, and `@http` serves the directory's `keys.json`.

use super::Case;
use super::node::Node;
use super::probes::*;

pub const TLS: &str = "listener.security.protocol.map=ADMIN:PLAINTEXT,TEST:SSL,CONTROLLER:PLAINTEXT
    ssl.keystore.location=@/broker.pem
    ssl.truststore.location=@/ca.pem";
pub const MUTUAL: &str = "ssl.client.auth=required";
const JKS_KEYS: &str = "ssl.keystore.location=@/localhost.jks\nssl.keystore.password=secret\nssl.key.password=keypass";
const JKS_TRUST: &str = "ssl.truststore.location=@/localhost.jks\nssl.truststore.password=secret";
const INLINE: &str = "ssl.keystore.location=
    ssl.keystore.key=<broker.key
    ssl.keystore.certificate.chain=<broker.crt
    ssl.truststore.location=
    ssl.truststore.certificates=<ca.pem";
const SASL: &str = "listener.security.protocol.map=ADMIN:PLAINTEXT,TEST:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
    sasl.enabled.mechanisms=PLAIN
    sasl.jaas.config=PlainLoginModule required username=first password=p user_first=p user_alice=a;";
pub const OAUTH: &str = "listener.security.protocol.map=ADMIN:PLAINTEXT,TEST:SASL_PLAINTEXT
    sasl.enabled.mechanisms=OAUTHBEARER
    sasl.oauthbearer.jwks.endpoint.url=file://@/keys.json
    sasl.oauthbearer.expected.issuer=issuer
    sasl.oauthbearer.expected.audience=kafka";
const JAAS_FILE: &str = "listener.security.protocol.map=ADMIN:PLAINTEXT,TEST:SASL_PLAINTEXT
    sasl.enabled.mechanisms=PLAIN
    vltava.sasl.jaas.file=@/alice.conf";
const HTTP_KEYS: &str = "sasl.oauthbearer.jwks.endpoint.url=@http\nvltava.sasl.oauthbearer.jwks.allow.http=true";
const TOKENS: &str = "delegation.token.secret.key=secret";
const SUPER: &str = "super.users=User:ANONYMOUS";
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const CLUSTER: &str = "listeners=ADMIN://127.0.0.1:0,TEST://127.0.0.1:0,CONTROLLER://127.0.0.1:0
    controller.listener.names=CONTROLLER";
pub const INTER_BROKER: &str = "inter.broker.listener.name=TEST";
/// Nodes are `first` with PLAIN, and `second` with SCRAM.
const TWO_MECHANISMS: &str = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
    sasl.mechanism.inter.broker.protocol=PLAIN
    sasl.mechanism.controller.protocol=PLAIN
    listener.name.test.scram-sha-256.sasl.jaas.config=ScramLoginModule required username=second password=p;";
/// Nodes are `first` on SASL_PLAINTEXT, and `second` on SASL_SSL.
const TWO_PROTOCOLS: &str =
    "listeners=ADMIN://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0
    listener.security.protocol.map=ADMIN:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT
    security.inter.broker.protocol=SASL_PLAINTEXT
    sasl.mechanism.inter.broker.protocol=PLAIN
    listener.name.sasl_ssl.plain.sasl.jaas.config=PlainLoginModule required username=second password=p user_second=p;";
const ALICE: &str = "CN=alice,O=Vltava";

const fn case(
    change: &'static str,
    base: &'static [&'static str],
    probe: fn(&Node) -> String,
    expected: [&'static str; 2],
) -> Case {
    Case { base, change, probe, expected }
}

#[rustfmt::skip]
pub const CASES: &[Case] = &[
    case("max.connection.creation.rate=1", &["quota.window.num=2"], connection_burst, ["fast", "slow"]),
    case("max.connections=2", &[], third_connection, ["served", "waits"]),
    case("max.connections.per.ip=2", &[], third_connection, ["served", "closed"]),
    case("max.connections.per.ip.overrides=127.0.0.1:2", &[], third_connection, ["served", "closed"]),
    case("connections.max.idle.ms=500", &[], idle_connection, ["waits", "closed"]),
    case("connections.max.reauth.ms=500", &[SASL], old_session, ["alice", REFUSED]),
    case("connection.failed.authentication.delay.ms=2000", &[SASL], failed_authentication, ["fast", "slow"]),

    case("ssl.endpoint.identification.algorithm=", &[TLS, CLUSTER, INTER_BROKER], misnamed_leader, [REFUSED, "connected"]),
    case("sasl.mechanism.inter.broker.protocol=SCRAM-SHA-256", &[SASL, TWO_MECHANISMS, CLUSTER, INTER_BROKER], node_user, ["first", "second"]),
    case("sasl.mechanism.controller.protocol=SCRAM-SHA-256", &[SASL, TWO_MECHANISMS, "controller.listener.names=TEST"], node_user, ["first", "second"]),
    case("security.inter.broker.protocol=SASL_SSL", &[TLS, SASL, CLUSTER, TWO_PROTOCOLS], node_user, ["first", "second"]),

    case("ssl.allow.dn.changes=true", &[TLS], |node| replace_key_store(node, "alice.pem"), [REFUSED, "accepted"]),
    case("ssl.allow.san.changes=true", &[TLS], |node| replace_key_store(node, "elsewhere.pem"), [REFUSED, "accepted"]),
    case("ssl.cipher.suites=TLS_RSA_WITH_AES_128_CBC_SHA,TLS_AES_256_GCM_SHA384", &[TLS], cipher_suite, ["TLS13_AES_128_GCM_SHA256", "TLS13_AES_256_GCM_SHA384"]),
    case("ssl.enabled.protocols=TLSv1.2,TLSv1.1,TLSv1", &[TLS], cipher_suite, ["TLS13_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"]),
    case("ssl.client.auth=requested", &[TLS], certificate_user, ["ANONYMOUS", ALICE]),
    case("ssl.client.auth=required", &[TLS, "ssl.client.auth=requested"], |node| tls_user(node, None), ["ANONYMOUS", REFUSED]),
    case("ssl.principal.mapping.rules=RULE:^CN=(.*?),.*$/$1/U", &[TLS, MUTUAL], certificate_user, [ALICE, "ALICE"]),
    case(JKS_KEYS, &[TLS], broker_trusted_by, ["ca.pem", "localhost.jks"]),
    case("ssl.keystore.password=wrong", &[TLS, JKS_KEYS], broker_trusted_by, ["localhost.jks", "error: ssl.keystore.password is incorrect"]),
    case("ssl.key.password=wrong", &[TLS, JKS_KEYS], broker_trusted_by, ["localhost.jks", "error: cannot decrypt the key"]),
    case("ssl.keystore.type=PEM", &[TLS, JKS_KEYS], broker_trusted_by, ["localhost.jks", "error: it is JKS"]),
    case("ssl.keystore.key=<next.key\nssl.keystore.certificate.chain=<next.crt", &[TLS, INLINE], broker_trusted_by, ["ca.pem", "next-ca.pem"]),
    case("ssl.keystore.certificate.chain=<next.crt", &[TLS, INLINE], broker_trusted_by, ["ca.pem", "error: does not match any certificate"]),
    case(JKS_TRUST, &[TLS, MUTUAL], trusted_clients, ["alice.pem", "localhost.jks"]),
    case("ssl.truststore.password=wrong", &[TLS, MUTUAL, JKS_TRUST], trusted_clients, ["localhost.jks", "error: ssl.truststore.password is incorrect"]),
    case("ssl.truststore.type=PEM", &[TLS, MUTUAL, JKS_TRUST], trusted_clients, ["localhost.jks", "error: it is JKS"]),
    case("ssl.truststore.certificates=<next-ca.pem", &[TLS, MUTUAL, INLINE], trusted_clients, ["alice.pem", "next.pem"]),
    case("vltava.ssl.in.kernel=true", &[TLS], encrypted_by, ["broker", "kernel"]),
    case("vltava.security.optional=true", &[TLS], plaintext_user, [REFUSED, "ANONYMOUS"]),
    case("vltava.security.ignore.dynamic=true", &[TLS, MUTUAL], clients_after_dynamic_change, ["next.pem", "alice.pem"]),

    case("sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN", &[SASL], mechanisms, ["PLAIN", "PLAIN SCRAM-SHA-512"]),
    case("sasl.jaas.config=PlainLoginModule required user_bob=b;", &[SASL], plain_users, ["alice", "bob"]),
    case("vltava.sasl.jaas.file=@/bob.conf", &[JAAS_FILE], plain_users, ["alice", "bob"]),
    case("sasl.server.max.receive.size=150", &[OAUTH], token_user, ["alice", REFUSED]),
    case("sasl.oauthbearer.clock.skew.seconds=0", &[OAUTH], token_user, ["alice", REFUSED]),
    case("sasl.oauthbearer.expected.audience=other", &[OAUTH], token_user, ["alice", REFUSED]),
    case("sasl.oauthbearer.expected.issuer=other", &[OAUTH], token_user, ["alice", REFUSED]),
    case("sasl.oauthbearer.sub.claim.name=nickname", &[OAUTH], token_user, ["alice", "ali"]),
    case("sasl.oauthbearer.jwks.endpoint.url=file://@/next-keys.json", &[OAUTH], token_user, ["alice", REFUSED]),
    case("sasl.oauthbearer.jwks.endpoint.refresh.ms=1000", &[OAUTH], user_of_withdrawn_key, ["alice", REFUSED]),
    case("vltava.sasl.oauthbearer.jwks.allow.http=false", &[OAUTH, HTTP_KEYS], token_user, ["alice", "error: expected https://HOST:PORT/PATH"]),

    case(AUTHORIZER, &[SASL, SUPER], authorization, ["allowed", "denied"]),
    case("allow.everyone.if.no.acl.found=true", &[SASL, SUPER, AUTHORIZER], authorization, ["denied", "allowed"]),
    case("super.users=User:ANONYMOUS;User:alice", &[SASL, SUPER, AUTHORIZER], authorization, ["denied", "allowed"]),

    case(TOKENS, &[SASL], token_lifetimes, ["error 61", "86400000 604800000"]),
    case("delegation.token.expiry.time.ms=5000", &[SASL, TOKENS], token_lifetimes, ["86400000 604800000", "5000 604800000"]),
    case("delegation.token.max.lifetime.ms=7000", &[SASL, TOKENS], token_lifetimes, ["86400000 604800000", "7000 7000"]),
    case("delegation.token.expiry.check.interval.ms=1000", &[SASL, TOKENS, "delegation.token.expiry.time.ms=1"], expired_token, ["listed", "removed"]),
];
