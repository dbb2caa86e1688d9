//! librdkafka's options, defaults and partitioners.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::harness::*;
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::time::Duration;
use vltava_client::{
    AdminConfig, AutoOffsetReset, ConsumerConfig, Error, ErrorCode, Producer, ProducerConfig, ProducerRecord,
    ShareConsumerConfig, TrySendError,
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
        ("batch.num.messages", "0"),
        ("partitioner", "crc"),
        ("topic.blacklist", "a"),
        ("receive.message.max.bytes", "2000"),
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

const WITHOUT_EFFECT: &str = "socket.blocking.max.ms topic.metadata.refresh.fast.cnt reconnect.backoff.jitter.ms
    produce.offset.report broker.version.fallback api.version.fallback.ms message.copy.max.bytes enable.random.seed
    internal.termination.signal log.queue log.thread.name debug log_level statistics.interval.ms broker.address.ttl
    coordinator.query.interval.ms";

/// In the order of `parsed`. A compression level needs a codec.
const WITHOUT_EFFECT_IN: [&str; 4] = [
    "compression.level",
    "message.max.bytes max.in.flight max.in.flight.requests.per.connection auto.commit.enable
     consume.callback.max.messages fetch.queue.backoff.ms queued.min.messages",
    "message.max.bytes max.in.flight max.in.flight.requests.per.connection",
    "message.max.bytes max.in.flight max.in.flight.requests.per.connection client.rack allow.auto.create.topics
     topic.metadata.propagation.max.ms",
];

#[test]
fn a_shared_map_gives_each_client_only_its_own_options() {
    let common =
        "metadata.broker.list=a log.connection.close=false statistics.interval.ms=5000 debug=broker log_level=3
        message.max.bytes=2000000 receive.message.max.bytes=200000000 broker.version.fallback=2.0.0";
    let producing =
        "queue.buffering.max.messages=500000 batch.num.messages=500 compression.codec=snappy compression.level=0
        acks=1 linger.ms=20 message.timeout.ms=5000 sticky.partitioning.linger.ms=0 partitioner=murmur2";
    let consuming = "group.id=a enable.auto.commit=false auto.offset.reset=earliest session.timeout.ms=10000
        queued.min.messages=1000 fetch.error.backoff.ms=50 fetch.wait.max.ms=100 enable.partition.eof=true";
    let with = |parts: &[&str]| parsed(&pairs(&parts.join(" ")));
    let [producer, consumer, _, admin] = with(&[common, producing, consuming]).map(Result::ok);
    assert_eq!(producer.unwrap(), with(&[common, producing])[0].clone().unwrap());
    assert_eq!(consumer.unwrap(), with(&[common, consuming])[1].clone().unwrap());
    assert_eq!(admin.unwrap(), with(&[common])[3].clone().unwrap());
}

#[test]
fn a_producer_derives_its_limits_as_librdkafka_does() {
    for (given, expected) in [
        ("", "batch_bytes: 1000000, batch_records_max: 10000,"),
        ("", "buffer_records_max: 100000, ack_timeout_ms: Some(30000),"),
        ("message.max.bytes=5000", "batch_bytes: 5000,"),
        ("linger.ms=50", "sticky_linger_ms: Some(100),"),
        ("request.timeout.ms=100", "request_timeout_ms: 60000,"),
        ("request.timeout.ms=100 socket.timeout.ms=900", "ack_timeout_ms: Some(100),"),
        ("message.timeout.ms=5000", "delivery_timeout_ms: 5000, block_ms_max: 5000,"),
        ("message.timeout.ms=5000 max.block.ms=7", "block_ms_max: 7,"),
        ("transactional.id=a transaction.timeout.ms=10000", "delivery_timeout_ms: 10000,"),
        ("compression.codec=gzip compression.level=12", "codec: (Gzip, 9),"),
    ] {
        let config = format!("{:?}", ProducerConfig::from_librdkafka(pairs(given)));
        assert!(config.contains(expected), "{given}: {config}");
    }
}

fn start(bootstrap: &str, options: &str) -> Result<Producer, Error> {
    Producer::new(ProducerConfig::from_librdkafka([vec![("bootstrap.servers", bootstrap)], pairs(options)].concat())?)
}

#[test]
fn the_queue_is_limited_in_records() {
    run(async {
        let producer = start(&crate::fake::broker(|_, _| None).await, "queue.buffering.max.messages=3")?;
        let is_full = |_| matches!(producer.try_send(ProducerRecord::new("t", "a")), Err(TrySendError::Full(_)));
        assert_eq!(Vec::from_iter((0..4).map(is_full)), [false, false, false, true]);
        assert!(producer.close_within(Duration::ZERO).await.is_err());
        Ok(())
    });
}

#[test]
fn a_batch_is_limited_in_records_and_does_not_linger_when_full() {
    with_cluster(async |bootstrap| {
        let producer = start(&bootstrap, "batch.num.messages=5 linger.ms=200000")?;
        let stored = in_time(join_all((0..20).map(|_| producer.deliver(record(0, "a"))))).await;
        assert!(stored.iter().all(Result::is_ok), "{stored:?}");
        assert_eq!(producer.metrics().batches_sent, 4);
        Ok(())
    });
}

#[test]
fn records_without_a_key_stick_to_a_partition_for_a_time() {
    with_cluster(async |bootstrap| {
        for (linger_ms, partitions) in [(0, 2), (900_000, 1)] {
            let producer = start(&bootstrap, &format!("sticky.partitioning.linger.ms={linger_ms} batch.size=1000"))?;
            let stored = join_all((0..200).map(|_| producer.deliver(ProducerRecord::new(topic(), vec![0; 100])))).await;
            assert_eq!(BTreeSet::from_iter(stored.into_iter().map(|it| it.unwrap().partition)).len(), partitions);
        }
        Ok(())
    });
}

#[test]
fn records_for_a_missing_topic_fail_after_the_propagation_time() {
    with_cluster(async |bootstrap| {
        let producer = start(&bootstrap, "allow.auto.create.topics=false topic.metadata.propagation.max.ms=100")?;
        let missing = || ProducerRecord::new(format!("{}-missing", topic()), "a");
        let (accepted, sent) = (producer.try_send(missing())?, producer.send(missing()));
        let errors = in_time(async { [sent.await.map(drop), accepted.await.map(drop)] }).await;
        assert_eq!(errors.map(|it| it.unwrap_err().code()), [Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION); 2]);
        Ok(())
    });
}

#[test]
fn another_value_has_an_effect_or_is_refused() {
    let names = Vec::from_iter(defaults().into_iter().map(|(name, _)| name));
    let position = |name: &str| names.iter().position(|known| *known == name).unwrap();
    let is_between = |name, first, last| (position(first)..=position(last)).contains(&position(name));
    for (name, default) in defaults() {
        // CONFIGURATION.md groups the options by the type of client.
        let of_consumers = is_between(name, "group.id", "share.acknowledgement.mode") && name != "client.rack"
            || is_between(name, "auto.commit.enable", "consume.callback.max.messages");
        let of_producers = is_between(name, "transactional.id", "sticky.partitioning.linger.ms")
            && !name.starts_with("retry.backoff")
            || is_between(name, "request.required.acks", "compression.level");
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
            let is_ignored = of_consumers && [0, 3].contains(&client) || of_producers && client != 0;
            let is_listed = |list: &str| list.split_whitespace().any(|listed| listed == name);
            let is_met = is_met || is_ignored || is_listed(WITHOUT_EFFECT) || is_listed(WITHOUT_EFFECT_IN[client]);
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
        ("queue.buffering.backpressure.threshold=2", "set max.in.flight"),
        ("sasl.oauthbearer.assertion.private.key.passphrase=hidden", "only at its default value"),
        ("security.protocol=sasl_plaintext sasl.mechanism=PLAIN sasl.kerberos.keytab=a", "keytab does not apply"),
    ] {
        let error = ProducerConfig::from_librdkafka(pairs(given)).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("hidden"), "{error}");
    }
}
