//! librdkafka's options, defaults and partitioners.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::harness::*;
use vltava_client::{ConsumerConfig, Producer, ProducerConfig, ProducerRecord, Reset};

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
    assert_eq!((it.read_committed, it.reset, it.cluster.allow_auto_create_topics), (true, Reset::None, false));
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
