//! The names and default values of all options of librdkafka 2.16.

pub fn names() -> impl Iterator<Item = &'static str> {
    OPTIONS.iter().map(|(name, _)| *name)
}

pub fn is_default(name: &str, value: &str) -> bool {
    let is_keyword = !matches!(name, "client.id" | "sasl.kerberos.principal" | "sasl.kerberos.service.name");
    defaults(name).any(|default| match name {
        "builtin.features" | "partition.assignment.strategy" => default.replace(' ', "") == value.replace(' ', ""),
        _ => default == value || is_keyword && default.eq_ignore_ascii_case(value),
    })
}

/// Replaces librdkafka's other spellings of a value.
pub fn normalized<'a>(name: &str, value: &'a str) -> &'a str {
    let is_boolean = defaults(name).any(|default| matches!(default, "true" | "false"));
    match (name, value) {
        (_, "1" | "t" | "T") if is_boolean => "true",
        (_, "0" | "f" | "F") if is_boolean => "false",
        ("acks" | "request.required.acks", "all") => "-1",
        ("auto.offset.reset", "latest" | "end") => "largest",
        _ => value,
    }
}

/// An option of both clients and topics can have two.
fn defaults(name: &str) -> impl Iterator<Item = &'static str> {
    OPTIONS.iter().filter(move |(known, _)| *known == name).map(|(_, default)| *default)
}

#[rustfmt::skip]
const OPTIONS: &[(&str, &str)] = &[
    ("acks", "-1"), ("allow.auto.create.topics", "false"), ("api.version.fallback.ms", "0"),
    ("api.version.request", "true"), ("api.version.request.timeout.ms", "10000"), ("auto.commit.enable", "true"),
    ("auto.commit.interval.ms", "5000"), ("auto.commit.interval.ms", "60000"), ("auto.offset.reset", "largest"),
    ("background_event_cb", ""), ("batch.num.messages", "10000"), ("batch.size", "1000000"), ("bootstrap.servers", ""),
    ("broker.address.family", "any"), ("broker.address.ttl", "1000"), ("broker.version.fallback", "0.10.0"),
    ("builtin.features", "gzip, snappy, ssl, sasl, regex, lz4, sasl_gssapi, sasl_plain, sasl_scram, plugins, zstd, sasl_oauthbearer, http, oidc"),
    ("check.crcs", "false"), ("client.dns.lookup", "use_all_dns_ips"), ("client.id", "rdkafka"), ("client.rack", ""),
    ("closesocket_cb", ""), ("compression.codec", "inherit"), ("compression.codec", "none"),
    ("compression.level", "-1"), ("compression.type", "none"), ("connect_cb", ""), ("connections.max.idle.ms", "0"),
    ("consume.callback.max.messages", "0"), ("consume_cb", ""), ("coordinator.query.interval.ms", "600000"),
    ("debug", ""), ("default_topic_conf", ""), ("delivery.report.only.error", "false"),
    ("delivery.timeout.ms", "300000"), ("dr_cb", ""), ("dr_msg_cb", ""), ("enable.auto.commit", "true"),
    ("enable.auto.offset.store", "true"), ("enable.gapless.guarantee", "false"), ("enable.idempotence", "false"),
    ("enable.metrics.push", "true"), ("enable.partition.eof", "false"), ("enable.random.seed", "true"),
    ("enable.sasl.oauthbearer.unsecure.jwt", "false"), ("enable.ssl.certificate.verification", "true"),
    ("enabled_events", "0"), ("error_cb", ""), ("fetch.error.backoff.ms", "500"), ("fetch.max.bytes", "52428800"),
    ("fetch.message.max.bytes", "1048576"), ("fetch.min.bytes", "1"), ("fetch.queue.backoff.ms", "1000"),
    ("fetch.wait.max.ms", "500"), ("group.id", ""), ("group.instance.id", ""), ("group.protocol", "classic"),
    ("group.protocol.type", "consumer"), ("group.remote.assignor", ""), ("heartbeat.interval.ms", "3000"),
    ("https.ca.location", ""), ("https.ca.pem", ""), ("interceptors", ""), ("internal.termination.signal", "0"),
    ("isolation.level", "read_committed"), ("linger.ms", "5"), ("log.connection.close", "true"),
    ("log.queue", "false"), ("log.thread.name", "true"), ("log_cb", ""), ("log_level", "6"),
    ("max.in.flight", "1000000"), ("max.in.flight.requests.per.connection", "1000000"),
    ("max.partition.fetch.bytes", "1048576"), ("max.poll.interval.ms", "300000"), ("max.poll.records", "500"),
    ("message.copy.max.bytes", "65535"), ("message.max.bytes", "1000000"), ("message.send.max.retries", "2147483647"),
    ("message.timeout.ms", "300000"), ("metadata.broker.list", ""), ("metadata.max.age.ms", "900000"),
    ("metadata.recovery.rebootstrap.trigger.ms", "300000"), ("metadata.recovery.strategy", "rebootstrap"),
    ("msg_order_cmp", ""), ("oauthbearer_token_refresh_cb", ""), ("offset.store.method", "broker"),
    ("offset.store.path", "."), ("offset.store.sync.interval.ms", "-1"), ("offset_commit_cb", ""), ("opaque", ""),
    ("open_cb", ""), ("partition.assignment.strategy", "range,roundrobin"), ("partitioner", "consistent_random"),
    ("partitioner_cb", ""), ("plugin.library.paths", ""), ("produce.offset.report", "false"),
    ("queue.buffering.backpressure.threshold", "1"), ("queue.buffering.max.kbytes", "1048576"),
    ("queue.buffering.max.messages", "100000"), ("queue.buffering.max.ms", "5"),
    ("queued.max.messages.kbytes", "65536"), ("queued.min.messages", "100000"), ("queuing.strategy", "fifo"),
    ("rebalance_cb", ""), ("receive.message.max.bytes", "100000000"), ("reconnect.backoff.jitter.ms", "0"),
    ("reconnect.backoff.max.ms", "10000"), ("reconnect.backoff.ms", "100"), ("request.required.acks", "-1"),
    ("request.timeout.ms", "30000"), ("resolve_cb", ""), ("retries", "2147483647"), ("retry.backoff.max.ms", "1000"),
    ("retry.backoff.ms", "100"), ("sasl.kerberos.keytab", ""),
    ("sasl.kerberos.kinit.cmd", r#"kinit -R -t "%{sasl.kerberos.keytab}" -k %{sasl.kerberos.principal} || kinit -t "%{sasl.kerberos.keytab}" -k %{sasl.kerberos.principal}"#),
    ("sasl.kerberos.min.time.before.relogin", "60000"), ("sasl.kerberos.principal", "kafkaclient"),
    ("sasl.kerberos.service.name", "kafka"), ("sasl.mechanism", "GSSAPI"), ("sasl.mechanisms", "GSSAPI"),
    ("sasl.oauthbearer.assertion.algorithm", "RS256"), ("sasl.oauthbearer.assertion.claim.aud", ""),
    ("sasl.oauthbearer.assertion.claim.exp.seconds", "300"), ("sasl.oauthbearer.assertion.claim.iss", ""),
    ("sasl.oauthbearer.assertion.claim.jti.include", "false"), ("sasl.oauthbearer.assertion.claim.nbf.seconds", "60"),
    ("sasl.oauthbearer.assertion.claim.sub", ""), ("sasl.oauthbearer.assertion.file", ""),
    ("sasl.oauthbearer.assertion.jwt.template.file", ""), ("sasl.oauthbearer.assertion.private.key.file", ""),
    ("sasl.oauthbearer.assertion.private.key.passphrase", ""), ("sasl.oauthbearer.assertion.private.key.pem", ""),
    ("sasl.oauthbearer.client.credentials.client.id", ""), ("sasl.oauthbearer.client.credentials.client.secret", ""),
    ("sasl.oauthbearer.client.id", ""), ("sasl.oauthbearer.client.secret", ""), ("sasl.oauthbearer.config", ""),
    ("sasl.oauthbearer.extensions", ""), ("sasl.oauthbearer.grant.type", "client_credentials"),
    ("sasl.oauthbearer.metadata.authentication.type", "none"), ("sasl.oauthbearer.method", "default"),
    ("sasl.oauthbearer.scope", ""), ("sasl.oauthbearer.sub.claim.name", "sub"),
    ("sasl.oauthbearer.token.endpoint.url", ""), ("sasl.password", ""), ("sasl.username", ""),
    ("security.protocol", "plaintext"), ("session.timeout.ms", "45000"), ("share.acknowledgement.mode", "implicit"),
    ("socket.blocking.max.ms", "1000"), ("socket.connection.setup.timeout.ms", "30000"),
    ("socket.keepalive.enable", "false"), ("socket.max.fails", "1"), ("socket.nagle.disable", "true"),
    ("socket.receive.buffer.bytes", "0"), ("socket.send.buffer.bytes", "0"), ("socket.timeout.ms", "60000"),
    ("socket_cb", ""), ("ssl.ca.certificate.stores", "Root"), ("ssl.ca.location", ""), ("ssl.ca.pem", ""),
    ("ssl.certificate.location", ""), ("ssl.certificate.pem", ""), ("ssl.certificate.verify_cb", ""),
    ("ssl.cipher.suites", ""), ("ssl.crl.location", ""), ("ssl.curves.list", ""),
    ("ssl.endpoint.identification.algorithm", "https"), ("ssl.engine.id", "dynamic"), ("ssl.engine.location", ""),
    ("ssl.key.location", ""), ("ssl.key.password", ""), ("ssl.key.pem", ""), ("ssl.keystore.location", ""),
    ("ssl.keystore.password", ""), ("ssl.providers", ""), ("ssl.sigalgs.list", ""), ("ssl_ca", ""),
    ("ssl_certificate", ""), ("ssl_engine_callback_data", ""), ("ssl_key", ""), ("statistics.interval.ms", "0"),
    ("stats_cb", ""), ("sticky.partitioning.linger.ms", "10"), ("throttle_cb", ""), ("topic.blacklist", ""),
    ("topic.metadata.propagation.max.ms", "30000"), ("topic.metadata.refresh.fast.cnt", "10"),
    ("topic.metadata.refresh.fast.interval.ms", "100"), ("topic.metadata.refresh.interval.ms", "300000"),
    ("topic.metadata.refresh.sparse", "true"), ("transaction.timeout.ms", "60000"), ("transactional.id", ""),
];
