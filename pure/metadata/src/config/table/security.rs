//! Broker configurations of TLS, SASL and rules of access.

use super::super::definition::{
    Definition, NULL, Valid, boolean, class, double, int, list, long, password, short, string,
};
use super::{JVM, NODE_LOGIN};

pub const TABLE: &[Definition] = &[
    boolean("allow.everyone.if.no.acl.found", "false")
        .doc("Whether everybody may do everything to a resource that no rule names, where there is an authorizer."),
    string("authorizer.class.name", "").doc(
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer has rules decide who may do what, and so has \
         kafka.security.authorizer.AclAuthorizer; without it everybody may do everything.",
    ),
    int("connection.failed.authentication.delay.ms", "100").at_least(0).doc("How long a client that failed to log in waits for the answer."),
    long("connections.max.reauth.ms", "0").doc("How long a login is good before the client has to log in again; 0 is for ever."),
    long("delegation.token.expiry.check.interval.ms", "3600000").at_least(1).doc("How often delegation tokens that have ended are taken away."),
    long("delegation.token.expiry.time.ms", "86400000").at_least(1).doc("How long a delegation token is good before it has to be renewed."),
    long("delegation.token.max.lifetime.ms", "604800000").at_least(1).doc("How long a delegation token can be renewed."),
    password("delegation.token.secret.key", NULL).doc("What delegation tokens are made with, the same on all nodes; there are none without it."),
    string(
        "listener.security.protocol.map",
        "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
    )
    .doc("Which protocol each listener speaks, as NAME:PROTOCOL."),
    class("principal.builder.class", "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder")
        .per_broker()
        .inactive(JVM),
    class("sasl.client.callback.handler.class", NULL).inactive(JVM),
    list("sasl.enabled.mechanisms", "GSSAPI").per_broker().doc("SASL mechanisms that clients may use: SCRAM-SHA-512, SCRAM-SHA-256, PLAIN, OAUTHBEARER and GSSAPI (Kerberos)."),
    password("sasl.jaas.config", NULL).per_broker().doc("Passwords for PLAIN and of nodes, as Java's login modules are configured; best as listener.name.NAME.MECHANISM.sasl.jaas.config."),
    string("sasl.kerberos.kinit.cmd", "/usr/bin/kinit").per_broker().inactive("Not active: tickets are renewed through the Kerberos library, and no command is run."),
    long("sasl.kerberos.min.time.before.relogin", "60000").per_broker().doc("Minimum milliseconds between renewals of this node's Kerberos ticket, unless it would expire first."),
    list("sasl.kerberos.principal.to.local.rules", "DEFAULT").per_broker().doc("Rules that map Kerberos principals to user names. DEFAULT takes the first component of principals in the default realm."),
    string("sasl.kerberos.service.name", NULL).per_broker().doc("The first component of the other nodes' Kerberos principals, usually kafka."),
    double("sasl.kerberos.ticket.renew.jitter", "0.05").per_broker().doc("The largest random amount that is added to the renewal window factor."),
    double("sasl.kerberos.ticket.renew.window.factor", "0.8").per_broker().doc("The fraction of its lifetime after which this node's Kerberos ticket is renewed."),
    class("sasl.login.callback.handler.class", NULL).inactive(JVM),
    class("sasl.login.class", NULL).inactive(JVM),
    int("sasl.login.connect.timeout.ms", NULL).inactive(NODE_LOGIN),
    int("sasl.login.read.timeout.ms", NULL).inactive(NODE_LOGIN),
    short("sasl.login.refresh.buffer.seconds", "300").per_broker().inactive(NODE_LOGIN),
    short("sasl.login.refresh.min.period.seconds", "60").per_broker().inactive(NODE_LOGIN),
    double("sasl.login.refresh.window.factor", "0.8").per_broker().inactive(NODE_LOGIN),
    double("sasl.login.refresh.window.jitter", "0.05").per_broker().inactive(NODE_LOGIN),
    long("sasl.login.retry.backoff.max.ms", "10000").inactive(NODE_LOGIN),
    long("sasl.login.retry.backoff.ms", "100").inactive(NODE_LOGIN),
    string("sasl.mechanism.controller.protocol", "GSSAPI").doc("How nodes log in at the listener of controllers."),
    string("sasl.mechanism.inter.broker.protocol", "GSSAPI").per_broker().doc("How brokers log in at each other."),
    string("sasl.oauthbearer.assertion.algorithm", "RS256")
        .valid(Valid::OneOfIgnoringCase(&["ES256", "RS256"]))
        .inactive(NODE_LOGIN),
    string("sasl.oauthbearer.assertion.claim.aud", NULL).inactive(NODE_LOGIN),
    int("sasl.oauthbearer.assertion.claim.exp.seconds", "300").between(0, 86_400).inactive(NODE_LOGIN),
    string("sasl.oauthbearer.assertion.claim.iss", NULL).inactive(NODE_LOGIN),
    boolean("sasl.oauthbearer.assertion.claim.jti.include", "false").inactive(NODE_LOGIN),
    int("sasl.oauthbearer.assertion.claim.nbf.seconds", "60").between(0, 3600).inactive(NODE_LOGIN),
    string("sasl.oauthbearer.assertion.claim.sub", NULL).inactive(NODE_LOGIN),
    string("sasl.oauthbearer.assertion.file", NULL).inactive(NODE_LOGIN),
    string("sasl.oauthbearer.assertion.private.key.file", NULL).inactive(NODE_LOGIN),
    password("sasl.oauthbearer.assertion.private.key.passphrase", NULL).inactive(NODE_LOGIN),
    string("sasl.oauthbearer.assertion.template.file", NULL).inactive(NODE_LOGIN),
    string("sasl.oauthbearer.client.credentials.client.id", NULL).inactive(NODE_LOGIN),
    password("sasl.oauthbearer.client.credentials.client.secret", NULL).inactive(NODE_LOGIN),
    int("sasl.oauthbearer.clock.skew.seconds", "30").doc("How much the clock of who signs tokens may differ."),
    list("sasl.oauthbearer.expected.audience", "").doc("For whom a token has to be: one of these."),
    string("sasl.oauthbearer.expected.issuer", NULL).doc("Who has to have signed a token."),
    long("sasl.oauthbearer.jwks.endpoint.refresh.ms", "3600000").doc("How often the keys that tokens are signed with are read again."),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "10000").inactive(NODE_LOGIN),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "100").inactive(NODE_LOGIN),
    string("sasl.oauthbearer.jwks.endpoint.url", NULL).doc("Where the keys are that tokens are signed with: https://… or file:///…."),
    class("sasl.oauthbearer.jwt.retriever.class", "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever")
        .inactive(JVM),
    class("sasl.oauthbearer.jwt.validator.class", "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator")
        .inactive(JVM),
    string("sasl.oauthbearer.scope", NULL).inactive(NODE_LOGIN),
    string("sasl.oauthbearer.scope.claim.name", "scope").inactive(NODE_LOGIN),
    string("sasl.oauthbearer.sub.claim.name", "sub").doc("What a token calls the name of its user."),
    string("sasl.oauthbearer.token.endpoint.url", NULL).inactive(NODE_LOGIN),
    class("sasl.server.callback.handler.class", NULL).inactive(JVM),
    int("sasl.server.max.receive.size", "524288").doc("Longest message of a login."),
    string("security.inter.broker.protocol", "PLAINTEXT")
        .valid(Valid::OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]))
        .doc("The listener through which brokers reach each other, by the protocol that it is called as."),
    string("security.providers", NULL).inactive(JVM),
    boolean("ssl.allow.dn.changes", "false").doc("Allows a dynamic key store change to alter the certificate's distinguished name."),
    boolean("ssl.allow.san.changes", "false").doc("Allows a dynamic key store change to drop subject alternative names."),
    list("ssl.cipher.suites", "").per_broker().doc("Enabled cipher suites; all supported ones if empty. Unsupported ones are skipped with a warning."),
    string("ssl.client.auth", "none")
        .valid(Valid::OneOf(&["required", "requested", "none"]))
        .per_broker()
        .doc("Whether clients have to show a certificate, are asked for one, or are not."),
    list("ssl.enabled.protocols", "TLSv1.2,TLSv1.3").per_broker().doc("Enabled TLS versions. Those before TLSv1.2 are skipped with a warning."),
    string("ssl.endpoint.identification.algorithm", "https").per_broker().doc("https has nodes check each other's names in their certificates; nothing leaves that out."),
    class("ssl.engine.factory.class", NULL).per_broker().inactive(JVM),
    password("ssl.key.password", NULL).per_broker().doc("Opens the private key."),
    string("ssl.keymanager.algorithm", "SunX509").per_broker().inactive(JVM),
    password("ssl.keystore.certificate.chain", NULL).per_broker().doc("The broker's certificate and those above it, as PEM."),
    password("ssl.keystore.key", NULL).per_broker().doc("The broker's private key, as PEM."),
    string("ssl.keystore.location", NULL).per_broker().doc("A file with the broker's key and certificates: JKS, PKCS #12 or PEM."),
    password("ssl.keystore.password", NULL).per_broker().doc("Opens the key store."),
    string("ssl.keystore.type", "JKS").per_broker().doc("JKS, PKCS12 or PEM. JKS and PKCS12 files are recognized by their content."),
    string("ssl.principal.mapping.rules", "DEFAULT").doc("Makes names of users from those in certificates: RULE:pattern/replacement/L, or DEFAULT for all of it."),
    string("ssl.protocol", "TLSv1.3").per_broker().inactive(JVM),
    string("ssl.provider", NULL).per_broker().inactive(JVM),
    string("ssl.secure.random.implementation", NULL).per_broker().inactive(JVM),
    string("ssl.trustmanager.algorithm", "PKIX").per_broker().inactive(JVM),
    password("ssl.truststore.certificates", NULL).per_broker().doc("Whose certificates are trusted, as PEM."),
    string("ssl.truststore.location", NULL).per_broker().doc("A file with whose certificates are trusted: JKS, PKCS #12 or PEM."),
    password("ssl.truststore.password", NULL).per_broker().doc("Opens the trust store."),
    string("ssl.truststore.type", "JKS").per_broker().doc("JKS, PKCS12 or PEM. JKS and PKCS12 files are recognized by their content."),
    string("super.users", "")
        .doc("Who may do everything, whatever the rules say: principals as User:alice, with semicolons between them."),
    list("vltava.audit.events", "changes,logins,refusals")
        .valid(Valid::ListOf(&["changes", "logins", "refusals", "access"]))
        .doc("What goes into the audit's log: changes of the cluster, logins, refusals, and who begins to read or write what."),
    string("vltava.audit.log", "none")
        .doc("Where it is written who did what from where, as lines of JSON: a file, `log` for the broker's own log, or none."),
    string("vltava.sasl.jaas.file", NULL)
        .doc("A JAAS file with KafkaServer and Client sections. Overrides java.security.auth.login.config in KAFKA_OPTS."),
    boolean("vltava.sasl.oauthbearer.jwks.allow.http", "false")
        .doc("Allows an http:// JWKS URL. Anyone who can alter that traffic can then forge tokens."),
    boolean("vltava.security.ignore.dynamic", "false")
        .doc("Ignores dynamic TLS and SASL settings, so that a broker that cannot load them can start and have them deleted."),
    password("vltava.security.initial.admin", NULL)
        .doc("A SCRAM user that is created once, also in an existing cluster. The format is that of vltava.initial.scram.users."),
    password("vltava.security.node.alternate", NULL)
        .doc("A second SCRAM credential of the nodes, as USER:PASSWORD, that is accepted during a rotation."),
    boolean("vltava.security.optional", "false")
        .doc("Listeners with TLS serve who speaks none, too, as User:ANONYMOUS, who may do everything then: for the time in which a cluster that runs is secured."),
    boolean("vltava.ssl.in.kernel", "false")
        .doc("Linux itself seals what clients read over TLS 1.3, straight from the page cache, where its module `tls` is loaded."),
];
