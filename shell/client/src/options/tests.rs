//! Tests option defaults, parsing, validation and error messages.

use super::*;

fn problem<T: std::fmt::Debug>(result: Result<T, Error>) -> String {
    result.expect_err("it is refused").to_string()
}

#[test]
fn typed_options_are_validated_too() {
    let cluster = Options { bootstrap: vec![("127.0.0.1".into(), 9092)], ..Options::default() };
    let transactional = ProducerOptions {
        cluster: cluster.clone(),
        transactional_id: Some("payer".into()),
        acks: Acks::Leader,
        ..ProducerOptions::default()
    };
    let refused = ProducerConfig::from(transactional).ready();
    assert!(refused.is_err_and(|error| error.to_string().contains("set acks=all")));
    let plain = ProducerOptions { cluster, acks: Acks::Leader, ..ProducerOptions::default() };
    let (options, _) = ProducerConfig::from(plain).ready().expect("acks decides");
    assert!(!options.idempotent);
    let other = ProducerConfig::default().secured([("linger.ms", "5")]);
    assert!(other.is_err());
}

#[test]
fn documented_defaults_match_the_initial_settings() {
    for row in table::TABLE {
        if row.name == "bootstrap.servers" {
            continue;
        }
        let mut settings = Settings::new();
        let before = format!("{settings:?}");
        row.set(&mut settings, row.default).unwrap_or_else(|why| panic!("{}={}: {why}", row.name, row.default));
        assert_eq!(format!("{settings:?}"), before, "{}={}", row.name, row.default);
    }
}

#[test]
fn every_option_is_unique_and_has_a_description() {
    let mut names: Vec<&str> = table::TABLE.iter().map(|row| row.name).collect();
    names.sort_unstable();
    names.windows(2).for_each(|pair| assert_ne!(pair[0], pair[1]));
    assert!(table::TABLE.iter().all(|row| !row.help.is_empty() && row.clients != 0));
}

#[test]
fn options_are_parsed_by_their_kafka_names() {
    let text = "bootstrap.servers=a:1,b:2\nlinger.ms=20\ncompression.type=ZSTD\ncompression.zstd.level=7\nacks=1";
    let ProducerConfig { options, .. } = ProducerConfig::from_text(text).expect("it is right");
    assert_eq!(options.cluster.bootstrap, [("a".to_owned(), 1), ("b".to_owned(), 2)]);
    assert_eq!((options.linger_ms, options.codec, options.acks), (20, (Codec::Zstd, 7), Acks::Leader));
    assert!(!options.idempotent, "acks=1 without an explicit enable.idempotence");
    let config = ConsumerConfig::from_map([("group.id", "g"), ("enable.auto.commit", "false")]).expect("it is right");
    assert_eq!(config.options.group.expect("it is right").auto_commit_ms, None);
    for (span, ms) in [("P1D", 86_400_000), ("PT1H30M", 5_400_000), ("P2DT0.5S", 172_800_500)] {
        let config = ConsumerConfig::from_map([("auto.offset.reset", format!("by_duration:{span}"))]).expect(span);
        assert_eq!(config.options.reset, client::AutoOffsetReset::ByDuration(ms));
    }
    for span in ["P", "PT", "1H", "PT1H5", "P-1D", "PT1X"] {
        let config = ConsumerConfig::from_map([("auto.offset.reset", format!("by_duration:{span}"))]);
        assert!(problem(config).contains("is not an ISO 8601 duration"), "{span}");
    }
}

#[test]
fn invalid_options_are_reported_with_a_fix() {
    for (options, expected) in [
        (&[("linger.mss", "5")][..], "unknown option linger.mss: did you mean linger.ms?"),
        (&[("request.timeout", "5")], "did you mean request.timeout.ms?"),
        (&[("enable.auto.offset.store", "false")], "unknown option enable.auto.offset.store: it is librdkafka's"),
        (&[("schema.registry.url", "a")], "unknown option schema.registry.url: remove it"),
        (&[("linger.ms", "-5")], "linger.ms=-5: expected an integer from 0 to"),
        (&[("acks", "2")], "acks=2: expected one of `all`, `-1`, `1`, `0`"),
        (&[("group.id", "g")], "group.id does not apply to this type of client"),
        (&[("metrics.num.samples", "2")], "metrics.num.samples: metrics are counters"),
        (&[("interceptor.classes", "a.B")], "interceptor.classes: Java classes cannot be loaded"),
        (&[("enable.idempotence", "true"), ("acks", "1")], "set acks=all; or set enable.idempotence=false"),
        (&[("enable.idempotence", "true"), ("retries", "0")], "set retries to 1 or more"),
        (
            &[("enable.idempotence", "true"), ("max.in.flight.requests.per.connection", "6")],
            "max.in.flight.requests.per.connection is above 5",
        ),
        (&[("transactional.id", "t"), ("acks", "1")], "transactional.id cannot be used when acks is not all"),
        (
            &[("transactional.id", "t"), ("enable.idempotence", "false")],
            "transactional.id needs enable.idempotence=true",
        ),
        (&[("delivery.timeout.ms", "100")], "set it to 30005 or more"),
        (&[("bootstrap.servers", "localhost")], "`localhost` is not a list of HOST:PORT"),
    ] {
        let message = problem(ProducerConfig::from_map(options.iter().copied()));
        assert!(message.contains(expected), "{options:?}: {message}");
    }
    let late = ConsumerConfig::from_map([("heartbeat.interval.ms", "9000"), ("session.timeout.ms", "6000")]);
    assert!(problem(late).contains("set it to 2000 or less"));
}

#[test]
fn share_consumers_take_their_options_and_reject_the_rest() {
    let text = "group.id=g\nshare.acknowledgement.mode=explicit\nshare.acquire.mode=record_limit\nmax.poll.records=7\n\
                max.poll.interval.ms=8\nfetch.min.bytes=9\nfetch.max.wait.ms=10\nfetch.max.bytes=11\ncheck.crcs=false\n\
                client.rack=east\nallow.auto.create.topics=false";
    let options = ShareConsumerConfig::from_text(text).expect("it is valid").options;
    assert_eq!(
        (options.acknowledgement_mode, options.acquire_mode),
        (AcknowledgementMode::Explicit, AcquireMode::RecordLimit)
    );
    assert_eq!((options.poll_records_max, options.poll_interval_max_ms), (7, 8));
    assert_eq!((options.fetch_min_bytes, options.fetch_wait_ms, options.fetch_bytes_max), (9, 10, 11));
    assert_eq!((options.group_id.as_str(), options.rack.as_str()), ("g", "east"));
    assert!(!options.check_crcs && !options.cluster.allow_auto_create_topics);
    for (name, expected) in [
        ("auto.offset.reset", "set the group config share.auto.offset.reset"),
        ("isolation.level", "set the group config share.isolation.level"),
        ("session.timeout.ms", "set the group config share.session.timeout.ms"),
        ("heartbeat.interval.ms", "set the group config share.heartbeat.interval.ms"),
        ("enable.auto.commit", "set share.acknowledgement.mode"),
        ("group.instance.id", "no static members"),
        ("group.protocol", "does not apply"),
        ("group.remote.assignor", "does not apply"),
        ("partition.assignment.strategy", "does not apply"),
        ("max.partition.fetch.bytes", "no limit per partition"),
        ("share.auto.offset.reset", "this is a group config"),
        ("share.acquire.mode", "expected one of `batch_optimized`, `record_limit`"),
    ] {
        let message = problem(ShareConsumerConfig::from_map([(name, "1")]));
        assert!(message.contains(expected), "{name}: {message}");
    }
    assert!(problem(ConsumerConfig::from_text("share.acquire.mode=record_limit")).contains("use a share consumer"));
    for (text, expected) in [("", "set group.id"), ("group.id=g\nfetch.max.bytes=0", "at least 1")] {
        let config = ShareConsumerConfig::from_text(&format!("bootstrap.servers=a:1\n{text}")).expect("it parses");
        assert!(problem(config.ready()).contains(expected), "{text}");
    }
}

#[test]
fn rack_aware_partitioning_needs_both_options_and_respects_keys() {
    let records = [crate::ProducerRecord::new("t", "v"), crate::ProducerRecord::new("t", "v").key("k")];
    let stay_in_rack = |more: &str| {
        let options = ProducerConfig::from_text(&format!("client.rack=a\n{more}")).expect("it is valid").options;
        let crate::Partitioning::Custom(it) = options.partitioning else { return [false; 2] };
        records.each_ref().map(|record| it.is_sticky(record) && it.preferred_rack() == Some(&"a".into()))
    };
    assert_eq!(stay_in_rack(""), [false, false]);
    assert_eq!(stay_in_rack("partitioner.rack.aware=true"), [true, false]);
    assert_eq!(stay_in_rack("partitioner.rack.aware=true\npartitioner.ignore.keys=true"), [true, true]);
    assert!(problem(ProducerConfig::from_text("partitioner.rack.aware=true")).contains("set client.rack"));
}
