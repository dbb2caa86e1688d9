//! Broker settings for TLS, SASL, ACLs and the audit log.

use super::super::definition::{
    Definition, NULL, Valid, boolean, class, double, int, list, long, password, short, string,
};
use super::{
    KINIT, OAUTH_CLIENT, OAUTH_UNVERIFIED, OAUTH_VALIDATOR, PLUGIN, SECURITY_PLUGIN, TLS_PROTOCOL, TLS_PROVIDER,
};

pub const TABLE: &[Definition] = &[
    boolean("allow.everyone.if.no.acl.found", "false")
        .doc("Whether the authorizer allows every principal to access a resource that has no ACLs."),
    string("authorizer.class.name", "").doc(
        "Set to org.apache.kafka.metadata.authorizer.StandardAuthorizer or kafka.security.authorizer.AclAuthorizer to \
         enforce ACLs. If empty, ACLs are not enforced. With any other class, the node refuses to start.",
    ),
    int("connection.failed.authentication.delay.ms", "100")
        .at_least(0)
        .doc("Delay before the response to a failed authentication."),
    long("connections.max.reauth.ms", "0")
        .doc("Maximum lifetime of a SASL session before the client must re-authenticate, or 0 for no limit."),
    long("delegation.token.expiry.check.interval.ms", "3600000")
        .at_least(1)
        .doc("Interval at which expired delegation tokens are removed."),
    long("delegation.token.expiry.time.ms", "86400000")
        .at_least(1)
        .doc("Time that a delegation token is valid before it must be renewed."),
    long("delegation.token.max.lifetime.ms", "604800000")
        .at_least(1)
        .doc("Maximum lifetime of a delegation token, including renewals."),
    password("delegation.token.secret.key", NULL).doc(
        "Secret that signs delegation tokens; it must be the same on all nodes. If unset, delegation tokens \
         are disabled.",
    ),
    string(
        "listener.security.protocol.map",
        "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
    )
    .doc("Security protocol of each listener, as NAME:PROTOCOL."),
    class("principal.builder.class", "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder")
        .per_broker()
        .inactive(SECURITY_PLUGIN),
    class("sasl.client.callback.handler.class", NULL).inactive(PLUGIN),
    list("sasl.enabled.mechanisms", "GSSAPI").per_broker().doc(
        "SASL mechanisms that clients may use: SCRAM-SHA-512, SCRAM-SHA-256, PLAIN, OAUTHBEARER and GSSAPI \
         (Kerberos).",
    ),
    password("sasl.jaas.config", NULL).per_broker().doc(
        "JAAS login module entry with this node's credentials and any PLAIN users. Usually set as \
         listener.name.NAME.MECHANISM.sasl.jaas.config.",
    ),
    string("sasl.kerberos.kinit.cmd", "/usr/bin/kinit").per_broker().inactive(KINIT),
    long("sasl.kerberos.min.time.before.relogin", "60000")
        .per_broker()
        .doc("Minimum milliseconds between renewals of this node's Kerberos ticket, unless it would expire first."),
    list("sasl.kerberos.principal.to.local.rules", "DEFAULT").per_broker().doc(
        "Rules that map Kerberos principals to user names. DEFAULT takes the first component of principals in the \
         default realm. The first rule that matches applies. Authentication fails if none does, or if the result \
         contains / or @. `RULE:[N:FORMAT](PATTERN)s/FROM/TO/` applies to principals with N components, and builds a \
         string from the realm (`$0`) and the components (`$1`, `$2`). The optional PATTERN must match all of it. \
         The optional substitution replaces the first match, or all with `g`. `/L` and `/U` change the case. \
         Lookaround and backreferences are refused.",
    ),
    string("sasl.kerberos.service.name", NULL)
        .per_broker()
        .doc("The first component of the other nodes' Kerberos principals, usually kafka."),
    double("sasl.kerberos.ticket.renew.jitter", "0.05")
        .per_broker()
        .doc("The largest random amount that is added to the renewal window factor. The sum is capped at 0.95."),
    double("sasl.kerberos.ticket.renew.window.factor", "0.8")
        .per_broker()
        .doc("The fraction of its remaining lifetime after which this node's Kerberos ticket is renewed."),
    class("sasl.login.callback.handler.class", NULL).inactive(PLUGIN),
    class("sasl.login.class", NULL).inactive(PLUGIN),
    int("sasl.login.connect.timeout.ms", NULL).inactive(OAUTH_CLIENT),
    int("sasl.login.read.timeout.ms", NULL).inactive(OAUTH_CLIENT),
    short("sasl.login.refresh.buffer.seconds", "300").per_broker().inactive(OAUTH_CLIENT),
    short("sasl.login.refresh.min.period.seconds", "60").per_broker().inactive(OAUTH_CLIENT),
    double("sasl.login.refresh.window.factor", "0.8").per_broker().inactive(OAUTH_CLIENT),
    double("sasl.login.refresh.window.jitter", "0.05").per_broker().inactive(OAUTH_CLIENT),
    long("sasl.login.retry.backoff.max.ms", "10000").inactive(OAUTH_CLIENT),
    long("sasl.login.retry.backoff.ms", "100").inactive(OAUTH_CLIENT),
    string("sasl.mechanism.controller.protocol", "GSSAPI")
        .doc("SASL mechanism for connections to the controller listener."),
    string("sasl.mechanism.inter.broker.protocol", "GSSAPI")
        .per_broker()
        .doc("SASL mechanism for connections between brokers."),
    boolean("sasl.oauthbearer.allow.unverified.audience", "false").inactive(OAUTH_UNVERIFIED),
    boolean("sasl.oauthbearer.allow.unverified.issuer", "false").inactive(OAUTH_UNVERIFIED),
    string("sasl.oauthbearer.assertion.algorithm", "RS256")
        .valid(Valid::OneOfIgnoringCase(&["ES256", "RS256"]))
        .inactive(OAUTH_CLIENT),
    string("sasl.oauthbearer.assertion.claim.aud", NULL).inactive(OAUTH_CLIENT),
    int("sasl.oauthbearer.assertion.claim.exp.seconds", "300").between(0, 86_400).inactive(OAUTH_CLIENT),
    string("sasl.oauthbearer.assertion.claim.iss", NULL).inactive(OAUTH_CLIENT),
    boolean("sasl.oauthbearer.assertion.claim.jti.include", "false").inactive(OAUTH_CLIENT),
    int("sasl.oauthbearer.assertion.claim.nbf.seconds", "60").between(0, 3600).inactive(OAUTH_CLIENT),
    string("sasl.oauthbearer.assertion.claim.sub", NULL).inactive(OAUTH_CLIENT),
    string("sasl.oauthbearer.assertion.file", NULL).inactive(OAUTH_CLIENT),
    string("sasl.oauthbearer.assertion.private.key.file", NULL).inactive(OAUTH_CLIENT),
    password("sasl.oauthbearer.assertion.private.key.passphrase", NULL).inactive(OAUTH_CLIENT),
    string("sasl.oauthbearer.assertion.template.file", NULL).inactive(OAUTH_CLIENT),
    string("sasl.oauthbearer.client.credentials.client.id", NULL).inactive(OAUTH_CLIENT),
    password("sasl.oauthbearer.client.credentials.client.secret", NULL).inactive(OAUTH_CLIENT),
    int("sasl.oauthbearer.clock.skew.seconds", "30")
        .doc("Clock skew allowed between the broker and the OAuth token issuer."),
    list("sasl.oauthbearer.expected.audience", "")
        .doc("Accepted audiences. A token's `aud` claim must contain one of them."),
    string("sasl.oauthbearer.expected.issuer", NULL).doc("Required value of a token's `iss` claim."),
    long("sasl.oauthbearer.jwks.endpoint.refresh.ms", "3600000").doc(
        "Interval at which the token signing keys (JWKS) are reloaded. They are also loaded at startup, and at most \
         every 10 s when a token names an unknown key.",
    ),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "10000").inactive(OAUTH_VALIDATOR),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "100").inactive(OAUTH_VALIDATOR),
    string("sasl.oauthbearer.jwks.endpoint.url", NULL)
        .doc("URL of the token signing keys (JWKS), starting with `https://` or `file:///`."),
    class("sasl.oauthbearer.jwt.retriever.class", "org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever")
        .inactive(OAUTH_CLIENT),
    class("sasl.oauthbearer.jwt.validator.class", "org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator")
        .inactive(SECURITY_PLUGIN),
    string("sasl.oauthbearer.scope", NULL).inactive(OAUTH_CLIENT),
    string("sasl.oauthbearer.scope.claim.name", "scope").inactive(OAUTH_VALIDATOR),
    string("sasl.oauthbearer.sub.claim.name", "sub").doc("Name of the token claim that contains the user name."),
    string("sasl.oauthbearer.token.endpoint.url", NULL).inactive(OAUTH_CLIENT),
    class("sasl.server.callback.handler.class", NULL).inactive(SECURITY_PLUGIN),
    int("sasl.server.max.receive.size", "524288").doc("Maximum size of a request during SASL authentication."),
    string("security.inter.broker.protocol", "PLAINTEXT")
        .valid(Valid::OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]))
        .doc(
            "Selects the listener with this protocol's name for traffic between brokers, if \
             inter.broker.listener.name is unset.",
        ),
    string("security.providers", NULL).inactive(TLS_PROVIDER),
    boolean("ssl.allow.dn.changes", "false")
        .doc("Allows a dynamic key store change to alter the certificate's distinguished name."),
    boolean("ssl.allow.san.changes", "false")
        .doc("Allows a dynamic key store change to drop subject alternative names."),
    list("ssl.cipher.suites", "").per_broker().doc(
        "Enabled cipher suites; all supported ones if empty. Unsupported ones are skipped with a warning. ECDHE with \
         AES-GCM or ChaCha20-Poly1305 is supported. A misspelled entry, or a list with no supported entry, is an \
         error.",
    ),
    string("ssl.client.auth", "none").valid(Valid::OneOf(&["required", "requested", "none"])).per_broker().doc(
        "Client certificate authentication (mTLS): required, requested or none. A SASL_SSL listener uses only the \
         value with its own listener.name.NAME. prefix.",
    ),
    list("ssl.enabled.protocols", "TLSv1.2,TLSv1.3").per_broker().doc(
        "Enabled TLS versions. Those before TLSv1.2 are skipped with a warning. A misspelled entry, or a list with \
         no supported entry, is an error.",
    ),
    string("ssl.endpoint.identification.algorithm", "https")
        .per_broker()
        .doc("`https` verifies the host names in other nodes' certificates. An empty value disables the check."),
    class("ssl.engine.factory.class", NULL).per_broker().inactive(SECURITY_PLUGIN),
    password("ssl.key.password", NULL).per_broker().doc(
        "Password of the private key. For JKS it defaults to the store's password. In PKCS #12, the store's password \
         also decrypts the keys. A PEM key may be encrypted as PKCS #8 with PBES2 (including hmacWithSHA1), \
         PBE-SHA1-3DES or PBE-SHA1-RC2-40.",
    ),
    string("ssl.keymanager.algorithm", "SunX509").per_broker().inactive(TLS_PROVIDER),
    password("ssl.keystore.certificate.chain", NULL).per_broker().doc("The broker's certificate chain, in PEM format."),
    password("ssl.keystore.key", NULL).per_broker().doc("The broker's private key, in PEM format."),
    string("ssl.keystore.location", NULL).per_broker().doc(
        "Path of the key store with the broker's private key and certificate chain: JKS, PKCS #12 or PEM. Of several \
         keys, each handshake uses one that the peer supports, chosen as in Java 17.",
    ),
    password("ssl.keystore.password", NULL).per_broker().doc("Password of the key store."),
    string("ssl.keystore.type", "JKS")
        .per_broker()
        .doc("JKS, PKCS12 or PEM. JKS and PKCS12 files are recognized by their content."),
    string("ssl.principal.mapping.rules", "DEFAULT").doc(
        "Rules that map a certificate's distinguished name to a user name: RULE:pattern/replacement/L, or \
         DEFAULT for the whole name.",
    ),
    string("ssl.protocol", "TLSv1.3").per_broker().inactive(TLS_PROTOCOL),
    string("ssl.provider", NULL).per_broker().inactive(TLS_PROVIDER),
    string("ssl.secure.random.implementation", NULL).per_broker().inactive(TLS_PROVIDER),
    string("ssl.trustmanager.algorithm", "PKIX").per_broker().inactive(TLS_PROVIDER),
    password("ssl.truststore.certificates", NULL).per_broker().doc("Trusted CA certificates, in PEM format."),
    string("ssl.truststore.location", NULL).per_broker().doc(
        "Path of the trust store with the trusted CA certificates: JKS, PKCS #12 or PEM. If unset, outgoing \
         connections, including those to an identity provider, trust javax.net.ssl.trustStore in KAFKA_OPTS, or else \
         the system's CAs.",
    ),
    password("ssl.truststore.password", NULL)
        .per_broker()
        .doc("Password of the trust store. Without it, a JKS store is read but its integrity is not checked."),
    string("ssl.truststore.type", "JKS")
        .per_broker()
        .doc("JKS, PKCS12 or PEM. JKS and PKCS12 files are recognized by their content."),
    string("super.users", "").doc("Principals that bypass all ACLs, separated by semicolons: `User:alice;User:bob`."),
    list("vltava.audit.events", "changes,logins,refusals")
        .valid(Valid::ListOf(&["changes", "logins", "refusals", "access"]))
        .doc(
            "Events in the audit log: `changes` (administrative operations), `logins` (authentication), \
             `refusals` (denied requests) and `access` (a principal starts to read or write a resource).",
        ),
    string("vltava.audit.log", "none").doc(
        "Destination of the audit log, written as JSON lines: a file path, `log` for the broker log, or \
         `none`.",
    ),
    string("vltava.sasl.jaas.file", NULL).doc(
        "A JAAS file with KafkaServer and Client sections. Overrides java.security.auth.login.config in KAFKA_OPTS. \
         An empty value ignores that property. The file is read once, at startup.",
    ),
    boolean("vltava.sasl.oauthbearer.jwks.allow.http", "false")
        .doc("Allows an http:// JWKS URL. Anyone who can alter that traffic can then forge tokens."),
    boolean("vltava.security.ignore.dynamic", "false").doc(
        "Ignores dynamic TLS and SASL settings, so that a broker that cannot load them can start and have \
         them deleted.",
    ),
    password("vltava.security.initial.admin", NULL).doc(
        "A SCRAM user that is created once, also in an existing cluster. The format is that of \
         vltava.initial.scram.users. If you change or remove the user, a restart does not bring it back.",
    ),
    password("vltava.security.node.alternate", NULL)
        .doc("A second SCRAM credential of the nodes, as USER:PASSWORD, that is accepted during a rotation."),
    boolean("vltava.security.optional", "false").doc(
        "TLS listeners also accept plaintext clients as User:ANONYMOUS, which becomes a super user. Use it \
         only while enabling security on a running cluster.",
    ),
    boolean("vltava.ssl.in.kernel", "false").doc(
        "Uses kernel TLS (kTLS) to encrypt fetched records directly from the page cache. Requires TLS 1.3 and the \
         Linux `tls` module. It applies to high-volume connections with AES-GCM, from Linux 5.1, and \
         /proc/net/tls_stat counts them. Load the module with `modprobe tls`, and list it in /etc/modules-load.d. \
         The broker closes such a connection after about 250 GB or eight million responses, and the client \
         reconnects.",
    ),
];
