//! Validates constraints between broker settings, at startup and before a dynamic change. Each error names the
//! settings, their values and a fix.

use super::topic::LocalRetention;
use super::{Overrides, ResourceKind, Setting, Settings, TopicConfig, definitions};
use crate::acl;

/// The minimum share of `log.cleaner.dedupe.buffer.size` per cleaner thread.
const DEDUPE_BYTES_MIN: i64 = 1 << 20;

/// Pairs of settings in which the first must not exceed the second.
const ORDERED: &[(Setting<i64>, Setting<i64>)] = &[
    (setting!("log.cleaner.min.compaction.lag.ms"), setting!("log.cleaner.max.compaction.lag.ms")),
    (setting!("group.min.session.timeout.ms"), setting!("group.max.session.timeout.ms")),
    (setting!("replica.fetch.wait.max.ms"), setting!("replica.socket.timeout.ms")),
    (setting!("replica.fetch.wait.max.ms"), setting!("replica.lag.time.max.ms")),
    (setting!("group.streams.num.standby.replicas"), setting!("group.streams.max.standby.replicas")),
    (setting!("group.share.max.size"), setting!("group.share.max.share.sessions")),
];

/// The heartbeat interval and the session timeout of each group protocol.
pub(super) const HEARTBEATS: [(Setting<i64>, Setting<i64>); 3] = [
    (setting!("group.consumer.heartbeat.interval.ms"), setting!("group.consumer.session.timeout.ms")),
    (setting!("group.share.heartbeat.interval.ms"), setting!("group.share.session.timeout.ms")),
    (setting!("group.streams.heartbeat.interval.ms"), setting!("group.streams.session.timeout.ms")),
];

pub(super) fn problems(settings: &Settings) -> Vec<String> {
    let mut problems = Vec::new();
    problems.extend(ORDERED.iter().filter_map(|(low, high)| order(settings, *low, *high)));
    problems.extend(group_bounds(settings));
    let checks = [
        ids,
        cordoned,
        decommissioned,
        retention,
        cleaner,
        memory,
        idle,
        addresses,
        protocols,
        authorizer,
        super_users,
    ];
    problems.extend(checks.iter().filter_map(|check| check(settings)));
    problems
}

/// Kafka starts with the additional ones, but discards all dynamic configs of a broker that have one.
pub(super) fn dynamic_problems(settings: &Settings) -> Vec<String> {
    let limits = TopicConfig::effective(settings, &Overrides::new()).local_retentions();
    let exceeded = limits.filter(LocalRetention::exceeds_total);
    let describe = |LocalRetention { unit, local, total }| {
        format!("log.local.retention.{unit}={local} must not exceed log.retention.{unit}={total}")
    };
    problems(settings).into_iter().chain(exceeded.map(describe)).collect()
}

fn ids(settings: &Settings) -> Option<String> {
    let (old, new) = (settings.get(setting!("broker.id")), settings.get(setting!("node.id")));
    let differ = old >= 0 && settings.has(setting!("node.id")) && old != new;
    differ.then(|| "node.id and broker.id are synonyms and must have the same value".to_owned())
}

fn cordoned(settings: &Settings) -> Option<String> {
    let known = [settings.get(setting!("log.dirs")), settings.get(setting!("log.dir"))]
        .into_iter()
        .find(|list| !list.is_empty())?;
    let unknown =
        settings.get(setting!("cordoned.log.dirs")).iter().find(|path| **path != "*" && !known.contains(path))?;
    Some(format!("cordoned.log.dirs contains {unknown}, which is not in log.dirs"))
}

fn decommissioned(settings: &Settings) -> Option<String> {
    let name = setting!(crate::balancer::DECOMMISSIONED);
    if settings.is_set_for_node(name.name) {
        return Some(format!("{name} cannot be set for a single node: use `vltava broker decommission`"));
    }
    let invalid = settings.get(name).iter().find(|id| !id.parse().is_ok_and(|id: i32| id >= 0))?;
    Some(format!("{name} contains {invalid}, which is not a node id"))
}

fn order(settings: &Settings, low: Setting<i64>, high: Setting<i64>) -> Option<String> {
    let (min, max) = (settings.get(low), settings.get(high));
    (min > max).then(|| format!("{low} ({min}) must not be greater than {high} ({max})"))
}

/// Each group default must lie between its `min` and `max` settings, and each heartbeat interval must be below its
/// session timeout.
fn group_bounds(settings: &Settings) -> Vec<String> {
    let mut problems = Vec::new();
    for max in definitions(ResourceKind::Broker).map(|definition| definition.name) {
        let Some((kind, rest)) = max.strip_prefix("group.").and_then(|name| name.split_once(".max.")) else {
            continue;
        };
        let [min, own] = [format!("group.{kind}.min.{rest}"), format!("group.{kind}.{rest}")];
        let ranked: Vec<_> = [min.as_str(), own.as_str(), max].into_iter().filter_map(Setting::derived).collect();
        problems.extend(ranked.windows(2).filter_map(|pair| order(settings, pair[0], pair[1])));
    }
    for (heartbeat, session) in HEARTBEATS {
        if settings.get(heartbeat) >= settings.get(session) {
            problems.push(format!("{heartbeat} ({}) must be less than {session}", settings.get(heartbeat)));
        }
    }
    problems
}

/// A retention time of 0 would delete all records, which is never intended for a whole broker.
fn retention(settings: &Settings) -> Option<String> {
    let hours = setting!("log.retention.hours");
    let finer = [setting!("log.retention.ms"), setting!("log.retention.minutes")];
    let set = finer.into_iter().find_map(|setting| Some((setting.name, settings.get(setting)?)));
    let (decides, time) = set.unwrap_or((hours.name, settings.get(hours)));
    (time == 0)
        .then(|| format!("{decides}=0 would delete all records; set a positive retention time, or -1 for no limit"))
}

fn cleaner(settings: &Settings) -> Option<String> {
    let (bytes, threads) =
        (settings.get(setting!("log.cleaner.dedupe.buffer.size")), settings.get(setting!("log.cleaner.threads")));
    (bytes / threads.max(1) <= DEDUPE_BYTES_MIN).then(|| {
        format!(
            "log.cleaner.dedupe.buffer.size ({bytes}) must be greater than {DEDUPE_BYTES_MIN} bytes times \
             log.cleaner.threads ({threads})"
        )
    })
}

fn memory(settings: &Settings) -> Option<String> {
    let (all, one) =
        (settings.get(setting!("queued.max.request.bytes")), settings.get(setting!("socket.request.max.bytes")));
    (settings.has(setting!("queued.max.request.bytes")) && all > 0 && all < one)
        .then(|| format!("queued.max.request.bytes ({all}) must be at least socket.request.max.bytes ({one})"))
}

fn idle(settings: &Settings) -> Option<String> {
    let (idle, delay) = (
        settings.get(setting!("connections.max.idle.ms")),
        settings.get(setting!("connection.failed.authentication.delay.ms")),
    );
    (idle >= 0 && idle <= delay).then(|| {
        format!(
            "connections.max.idle.ms ({idle}) must be greater than connection.failed.authentication.delay.ms \
             ({delay}), or -1 to keep idle connections open"
        )
    })
}

fn addresses(settings: &Settings) -> Option<String> {
    let has_exceptions =
        settings.get(setting!("max.connections.per.ip.overrides")).is_some_and(|text| !text.is_empty());
    (settings.get(setting!("max.connections.per.ip")) == 0 && !has_exceptions).then(|| {
        "max.connections.per.ip=0 would reject all connections; raise it, or list the allowed addresses \
         in max.connections.per.ip.overrides"
            .to_owned()
    })
}

/// Ignoring an unsupported authorizer would leave the broker without authorization.
fn authorizer(settings: &Settings) -> Option<String> {
    let class = settings.get(setting!("authorizer.class.name"))?;
    let is_known = ["", acl::CLASS, acl::CLASS_OF_ZOOKEEPER].contains(&&**class);
    (!is_known)
        .then(|| format!("authorizer.class.name={class} is not supported; set it to {} to enforce ACLs", acl::CLASS))
}

fn super_users(settings: &Settings) -> Option<String> {
    let users = settings.get(setting!("super.users"))?;
    let wrong = acl::split(users).find(|user| !user.contains(':'))?;
    Some(format!(
        "super.users has the invalid principal {wrong:?}: expected TYPE:NAME, such as User:{wrong}, \
         separated by semicolons"
    ))
}

fn protocols(settings: &Settings) -> Option<String> {
    let name = setting!("group.coordinator.rebalance.protocols");
    let has_classic = settings.get(name).iter().any(|protocol| *protocol == "classic");
    (!has_classic).then(|| format!("{name} must include classic"))
}
