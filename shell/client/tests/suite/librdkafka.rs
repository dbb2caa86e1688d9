//! librdkafka's options, defaults and partitioners.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::harness::*;
use vltava_client::{
    AdminConfig, AutoOffsetReset, ConsumerConfig, Error, Producer, ProducerConfig, ProducerRecord, ShareConsumerConfig,
};

#[test]
fn names_values_and_defaults_are_translated() {
    let options = [
        ("compression.level", "5"),
        ("compression.codec", "zstd"),
        ("metadata.broker.list", "one, [::1],two:1"),
        ("message.timeout.ms", "5000"),
        ("queue.buffering.max.ms", "0.5"),
        ("queue.buffering.max.kbytes", "2048"),
    ];
    let it = ProducerConfig::from_librdkafka(options).unwrap().options;
    assert_eq!(Vec::from_iter(it.cluster.bootstrap.iter().map(|(_, port)| *port)), [9092, 9092, 1]);
    assert_eq!(
        (it.codec.1, it.delivery_timeout_ms, it.linger_ms, it.buffer_bytes, it.idempotent),
        (5, 5000, 1, 2 << 20, false)
    );
    assert!(ProducerConfig::from_librdkafka([("transactional.id", "a")]).unwrap().options.idempotent);
    let options = [("enable.partition.eof", "false"), ("auto.offset.reset", "error"), ("group.protocol", "consumer")];
    let it = ConsumerConfig::from_librdkafka(options).unwrap().options;
    assert_eq!(
        (it.read_committed, it.reset, it.cluster.allow_auto_create_topics),
        (true, AutoOffsetReset::None, false)
    );
    let it = ConsumerConfig::from_librdkafka([("group.id", "a"), ("auto.commit.interval.ms", "0")]).unwrap().options;
    assert_eq!(it.group.unwrap().auto_commit_ms, Some(i32::MAX.unsigned_abs().into()), "no periodic commits");
    let guide = |name| format!("{}/tests/guide/{name}.pem", env!("CARGO_MANIFEST_DIR"));
    let tls = [
        ("security.protocol", "ssl".to_owned()),
        ("ssl.ca.location", guide("authority")),
        ("ssl.certificate.location", guide("broker")),
        ("ssl.key.location", guide("broker-key")),
    ];
    ConsumerConfig::from_librdkafka(tls).unwrap();
}

#[test]
fn an_error_names_the_option_as_it_was_given() {
    for option in [
        ("enable.ssl.certificate.verification", "false"),
        ("message.timeout.ms", "soon"),
        ("fetch.wait.max.ms", "1"),
        ("partitioner", "crc"),
        ("topic.blacklist", "a"),
        ("debug", "all"),
    ] {
        let error = ProducerConfig::from_librdkafka([option]).unwrap_err().to_string();
        assert!(error.contains(option.0), "{error}");
    }
}

#[test]
fn a_producer_hashes_keys_with_crc32_and_counts_its_traffic() {
    with_cluster(async |bootstrap| {
        let producer = Producer::new(ProducerConfig::from_librdkafka([("bootstrap.servers", bootstrap)])?)?;
        let mut partitions = Vec::new();
        for key in ["a", "b", "c", "d", "e", "f", ""] {
            partitions.push(producer.send(ProducerRecord::new(topic(), "v").key(key)).await?.await?.partition.0);
        }
        assert_eq!(partitions[..6], [1, 1, 1, 0, 0, 0]);
        let stats = producer.broker_stats().into_iter().max_by_key(|it| it.responses).expect("it has connected");
        assert!(stats.node.is_some() && stats.connections > 0 && stats.disconnects == 0, "{stats:?}");
        assert!(stats.responses > 3 && stats.bytes_sent > 300 && stats.round_trip_us > 0, "{stats:?}");
        Ok(())
    });
}

type Pairs<'a> = Vec<(&'a str, &'a str)>;

fn defaults() -> Pairs<'static> {
    include_str!("librdkafka-defaults.properties").lines().filter_map(|line| line.split_once('=')).collect()
}

fn pairs(text: &str) -> Pairs<'_> {
    text.split_whitespace().map(|pair| pair.split_once('=').unwrap()).collect()
}

/// The debug output of a producer's, a consumer's, a share consumer's and an admin client's configuration.
fn parsed(options: &[(&str, &str)]) -> [Result<String, Error>; 4] {
    [
        ProducerConfig::from_librdkafka(options.to_vec()).map(|it| format!("{it:?}")),
        ConsumerConfig::from_librdkafka(options.to_vec()).map(|it| format!("{it:?}")),
        ShareConsumerConfig::from_librdkafka(options.to_vec()).map(|it| format!("{it:?}")),
        AdminConfig::from_librdkafka(options.to_vec()).map(|it| format!("{it:?}")),
    ]
}

#[test]
fn every_default_is_accepted_singly_and_together() {
    let all = defaults();
    let reversed = Vec::from_iter(all.iter().rev().copied());
    assert_eq!(all.len(), 195);
    for options in all.chunks(1).chain([&all[..], &reversed]) {
        assert_eq!(parsed(options).into_iter().find_map(Result::err), None, "{options:?}");
    }
}

#[test]
fn defaults_conflict_with_no_override() {
    let with = |text| [defaults(), pairs(text)].concat();
    let it = ProducerConfig::from_librdkafka(with("enable.idempotence=true transactional.id=a")).unwrap().options;
    assert_eq!((it.idempotent, it.in_flight_max, it.batch_bytes), (true, 5, 1_000_000));
    let it = ConsumerConfig::from_librdkafka(with("group.id=a group.protocol=consumer")).unwrap().options;
    assert_eq!((it.check_crcs, it.cluster.metadata_max_age_ms), (false, 300_000));
    AdminConfig::from_librdkafka(with("security.protocol=sasl_plaintext sasl.mechanisms=PLAIN sasl.username=a"))
        .unwrap();
}

#[test]
fn another_value_has_an_effect_or_is_refused() {
    for (name, default) in defaults() {
        let other = match (default, default.parse::<i64>()) {
            ("true", _) => "false".to_owned(),
            ("false", _) => "true".to_owned(),
            (_, Ok(number)) => (number / 2 + 1).to_string(),
            (_, Err(_)) => "other".to_owned(),
        };
        for (client, base) in ["", "group.id=a", "group.id=a", ""].into_iter().enumerate() {
            let with = |value| parsed(&[pairs(base), vec![(name, value)]].concat())[client].clone();
            // Metrics are never pushed, and a producer uses its rack only with partitioner.rack.aware.
            let is_met = name == "enable.metrics.push" || (name, client) == ("client.rack", 0);
            assert!(is_met || with(&other) != with(default) || other == default, "{name}={other} in client {client}");
        }
    }
}

#[test]
fn equivalents_are_mapped() {
    for (given, expected) in [
        ("enable.partition.eof=1", "reports_partition_ends: true"),
        ("socket.nagle.disable=f", "nodelay: false"),
        ("queued.max.messages.kbytes=2 fetch.max.bytes=5000", "fetch_bytes_max: 2048,"),
        ("topic.metadata.refresh.interval.ms=-1", "metadata_max_age_ms: 2147483647,"),
        ("topic.metadata.refresh.interval.ms=10 metadata.max.age.ms=30", "metadata_max_age_ms: 10,"),
        ("socket.timeout.ms=70000 request.timeout.ms=30000", "request_timeout_ms: 70000,"),
        ("socket.timeout.ms=10 socket.timeout.ms=20", "request_timeout_ms: 20,"),
    ] {
        let config = format!("{:?}", ConsumerConfig::from_librdkafka(pairs(given)));
        assert!(config.contains(expected), "{given}: {config}");
    }
}

#[test]
fn typical_application_settings_are_accepted() {
    for text in [
        "message.timeout.ms=5000 allow.auto.create.topics=true",
        "request.timeout.ms=10000 delivery.timeout.ms=15000 enable.idempotence=true",
        "queue.buffering.max.ms=0 message.max.bytes=1000000000",
        "queue.buffering.max.messages=0 batch.num.messages=10000 socket.keepalive.enable=true",
        "security.protocol=sasl_plaintext sasl.mechanism=OAUTHBEARER sasl.oauthbearer.method=oidc",
    ] {
        ProducerConfig::from_librdkafka(pairs(text)).expect(text);
    }
}

#[test]
fn errors_suggest_a_fix_and_hide_secrets() {
    for (given, expected) in [
        ("mesage.timeout.ms=1", "did you mean message.timeout.ms?"),
        ("go.events.channel.size=1", "unknown option go.events.channel.size: remove it"),
        ("batch.num.messages=1", "set batch.size"),
        ("sasl.oauthbearer.assertion.private.key.passphrase=hidden", "only at its default value"),
        ("security.protocol=sasl_plaintext sasl.mechanism=PLAIN sasl.kerberos.keytab=a", "keytab does not apply"),
    ] {
        let error = ProducerConfig::from_librdkafka(pairs(given)).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("hidden"), "{error}");
    }
}
