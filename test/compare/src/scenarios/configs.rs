//! Alters and describes topic and broker configurations through every API, with valid and invalid values.

use super::{drop_topic, make_topic};
use crate::random::Dice;
use crate::side::Side;
use types::Text;
use wire::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::describe_configs_request::DescribeConfigsResource;
use wire::incremental_alter_configs_request as incremental;
use wire::{AlterConfigsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// Topic configs, each with valid, borderline and invalid values.
const TOPIC_CONFIGS: [(&str, &[&str]); 28] = [
    ("cleanup.policy", &["delete", "compact", "compact,delete", "", "delete,nothing", "Compact"]),
    ("compression.type", &["gzip", "producer", "uncompressed", "none", "brotli"]),
    ("compression.gzip.level", &["-1", "0", "1", "9", "10"]),
    ("compression.lz4.level", &["0", "1", "17", "18"]),
    ("compression.zstd.level", &["-131073", "-131072", "0", "22", "23"]),
    ("delete.retention.ms", &["-1", "0", "5"]),
    ("file.delete.delay.ms", &["-1", "0", "5"]),
    ("flush.messages", &["0", "1", "9223372036854775807"]),
    ("flush.ms", &["-1", "0", "1"]),
    ("follower.replication.throttled.replicas", &["*", "0:0", "0:0,1:0", "0", "none", ""]),
    ("index.interval.bytes", &["-1", "0", "4096"]),
    ("leader.replication.throttled.replicas", &["*", "0:0", "a:b", ""]),
    ("max.compaction.lag.ms", &["0", "1", "5000"]),
    ("max.message.bytes", &["-1", "0", "1000", "2147483648"]),
    ("message.timestamp.after.max.ms", &["-1", "0", "1000"]),
    ("message.timestamp.before.max.ms", &["-1", "0", "1000"]),
    ("message.timestamp.type", &["CreateTime", "LogAppendTime", "createtime"]),
    ("min.cleanable.dirty.ratio", &["-0.1", "0", "0.5", "1", "1.1", "x"]),
    ("min.compaction.lag.ms", &["-1", "0", "100", "1000000"]),
    ("min.insync.replicas", &["0", "1", "2"]),
    ("preallocate", &["true", "FALSE", "yes", ""]),
    ("retention.bytes", &["-2", "-1", "0", "100"]),
    ("retention.ms", &["-2", "-1", "0", "100000000000"]),
    ("segment.bytes", &["13", "14", "1048576", "1048575", " 2000000 "]),
    ("segment.index.bytes", &["3", "4", "1000"]),
    ("segment.jitter.ms", &["-1", "0", "5"]),
    ("segment.ms", &["0", "1", "604800000"]),
    ("unclean.leader.election.enable", &["true", "false", "maybe"]),
];

/// Broker configs that do not affect the other scenarios, and some read-only ones.
const BROKER_CONFIGS: [(&str, &[&str]); 12] = [
    ("log.retention.ms", &["-2", "0", "1000000000000"]),
    // Kafka lets a thread pool at most double; Vltava has no such pools.
    ("log.cleaner.threads", &["0", "1", "2"]),
    ("num.io.threads", &["0", "8", "16"]),
    ("num.network.threads", &["0", "3"]),
    ("background.threads", &["0", "10"]),
    ("num.replica.fetchers", &["0", "1"]),
    ("num.recovery.threads.per.data.dir", &["0", "2"]),
    ("log.cleaner.io.buffer.load.factor", &["0", "0.9"]),
    ("max.connections", &["-1", "100000"]),
    ("max.connections.per.ip.overrides", &["", "127.0.0.9:100", "x"]),
    ("log.dirs", &["elsewhere"]),
    ("broker.id", &["5"]),
];

/// A harmless broker config, used as a marker.
const MARK: &str = "log.cleaner.backoff.ms";

pub fn run(side: &mut Side, dice: &mut Dice) {
    let topic = side.name("t");
    make_topic(side, &topic, 1, &[]);
    let resources =
        [(TOPIC, topic.clone()), (TOPIC, topic.clone()), (BROKER, Text::from("0")), (BROKER, Text::from(""))];
    // Only validated, because Kafka would store it and Vltava would not.
    let unknown = operation("no.such.setting", Some("1"), 0);
    side.call(1, &incremental_request(BROKER, &Text::from("0"), vec![unknown], true));
    for _ in 0..dice.count(2, 10) {
        let (kind, name) = dice.pick(&resources);
        let name = match dice.range(0, 20) {
            0 => side.name("unknown"),
            1 => Text::from("77"),
            _ => name,
        };
        if dice.one_in(4) {
            replace(side, dice, kind, &name);
        } else {
            change(side, dice, kind, &name);
        }
        describe(side, dice, kind, &name);
    }
    // Reset the broker's configs, which all scenarios share.
    for name in ["0", ""] {
        for setting in BROKER_CONFIGS.iter().map(|(name, _)| *name).chain([MARK]) {
            let config = operation(setting, None, 1);
            let request = incremental_request(BROKER, &Text::from(name), vec![config], false);
            side.call_unrecorded(1, &request);
        }
    }
    drop_topic(side, &topic);
}

fn some_setting(dice: &mut Dice, kind: i8) -> (&'static str, Option<&'static str>) {
    let is_of_topic = kind == TOPIC && !dice.one_in(25);
    let (name, values) = if is_of_topic { dice.pick(&TOPIC_CONFIGS) } else { dice.pick(&BROKER_CONFIGS) };
    let value = if dice.one_in(15) { None } else { Some(dice.pick(values)) };
    (name, value)
}

fn operation(name: &str, value: Option<&str>, operation: i8) -> incremental::AlterableConfig {
    incremental::AlterableConfig {
        name: Text::from(name),
        config_operation: operation,
        value: value.map(Text::from),
        ..incremental::AlterableConfig::default()
    }
}

fn incremental_request(
    resource_type: i8,
    name: &Text,
    configs: Vec<incremental::AlterableConfig>,
    validate_only: bool,
) -> IncrementalAlterConfigsRequest {
    let resource = incremental::AlterConfigsResource {
        resource_type,
        resource_name: name.clone(),
        configs,
        ..incremental::AlterConfigsResource::default()
    };
    IncrementalAlterConfigsRequest { resources: vec![resource], validate_only, ..Default::default() }
}

fn change(side: &mut Side, dice: &mut Dice, kind: i8, resource: &Text) {
    let configs = (0..dice.pick(&[1, 1, 1, 2])).map(|_| {
        let (name, value) = some_setting(dice, kind);
        // An unknown operation makes Kafka's controller resign.
        let known = [0, 0, 0, 0, 0, 1, 2, 3];
        operation(name, value, if kind == BROKER && dice.one_in(9) { 4 } else { dice.pick(&known) })
    });
    let request = incremental_request(kind, resource, configs.collect(), dice.one_in(5));
    side.call(dice.version(0..=1), &request);
}

fn replace(side: &mut Side, dice: &mut Dice, kind: i8, resource: &Text) {
    let configs = (0..dice.range(0, 2)).map(|_| {
        let (name, value) = some_setting(dice, kind);
        AlterableConfig { name: Text::from(name), value: value.map(Text::from), ..AlterableConfig::default() }
    });
    let resource = AlterConfigsResource {
        resource_type: kind,
        resource_name: resource.clone(),
        configs: configs.collect(),
        ..AlterConfigsResource::default()
    };
    let validate_only = dice.one_in(5);
    let request = AlterConfigsRequest { resources: vec![resource], validate_only, ..AlterConfigsRequest::default() };
    side.call(dice.version(0..=2), &request);
}

/// Waits until earlier changes are visible: they apply asynchronously but in order, so it waits for a marker.
fn settle(side: &mut Side, broker: &Text) {
    let last = side.number();
    let value = Text::from((3_600_000 + last).to_string());
    side.call_unrecorded(1, &incremental_request(BROKER, broker, vec![operation(MARK, Some(&value), 0)], false));
    let resource = DescribeConfigsResource {
        resource_type: BROKER,
        resource_name: broker.clone(),
        configuration_keys: Some(vec![Text::from(MARK)]),
        ..DescribeConfigsResource::default()
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..DescribeConfigsRequest::default() };
    side.wait_until(4, &request, |response| {
        response.results.iter().flat_map(|result| &result.configs).any(|config| config.value.as_ref() == Some(&value))
    });
}

fn describe(side: &mut Side, dice: &mut Dice, kind: i8, resource: &Text) {
    settle(side, &Text::from(if kind == BROKER && resource.is_empty() { "" } else { "0" }));
    let keys =
        if kind == TOPIC { TOPIC_CONFIGS.iter().map(|(name, _)| Text::from(*name)).collect() } else { broker_keys() };
    let resource = DescribeConfigsResource {
        resource_type: kind,
        resource_name: resource.clone(),
        configuration_keys: Some(keys),
        ..DescribeConfigsResource::default()
    };
    let request = DescribeConfigsRequest {
        resources: vec![resource],
        include_synonyms: dice.one_in(2),
        include_documentation: false,
        ..DescribeConfigsRequest::default()
    };
    side.call(dice.version(1..=4), &request);
}

fn broker_keys() -> Vec<Text> {
    let harmless = |name: &&str| *name != "log.dirs";
    BROKER_CONFIGS.iter().map(|(name, _)| *name).filter(harmless).map(Text::from).collect()
}
