//! Validates constraints between broker settings, at startup and before a dynamic change. Each error names the
//! settings, their values and a fix.

use super::topic::LocalRetention;
use super::{Overrides, ResourceKind, Settings, TopicConfig, definitions, find};
use crate::acl;

/// The minimum share of `log.cleaner.dedupe.buffer.size` per cleaner thread.
const DEDUPE_BYTES_MIN: i64 = 1 << 20;

/// Pairs of settings in which the first must not exceed the second.
const ORDERED: &[(&str, &str)] = &[
    ("log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"),
    ("group.min.session.timeout.ms", "group.max.session.timeout.ms"),
    ("replica.fetch.wait.max.ms", "replica.socket.timeout.ms"),
    ("replica.fetch.wait.max.ms", "replica.lag.time.max.ms"),
    ("group.streams.num.standby.replicas", "group.streams.max.standby.replicas"),
    ("group.share.max.size", "group.share.max.share.sessions"),
];

pub(super) fn problems(settings: &Settings) -> Vec<String> {
    let mut problems = Vec::new();
    problems.extend(ORDERED.iter().filter_map(|(low, high)| order(settings, low, high)));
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
    let (old, new) = (settings.i64("broker.id"), settings.i64("node.id"));
    let differ = old >= 0 && settings.is_set("node.id") && old != new;
    differ.then(|| "node.id and broker.id are synonyms and must have the same value".to_owned())
}

fn cordoned(settings: &Settings) -> Option<String> {
    let known = [settings.list("log.dirs"), settings.list("log.dir")].into_iter().find(|list| !list.is_empty())?;
    let unknown = settings.list("cordoned.log.dirs").iter().find(|path| **path != "*" && !known.contains(path))?;
    Some(format!("cordoned.log.dirs contains {unknown}, which is not in log.dirs"))
}

fn decommissioned(settings: &Settings) -> Option<String> {
    let name = crate::balancer::DECOMMISSIONED;
    if settings.is_set_for_node(name) {
        return Some(format!("{name} cannot be set for a single node: use `vltava broker decommission`"));
    }
    let invalid = settings.list(name).iter().find(|id| !id.parse().is_ok_and(|id: i32| id >= 0))?;
    Some(format!("{name} contains {invalid}, which is not a node id"))
}

fn order(settings: &Settings, low: &str, high: &str) -> Option<String> {
    let (min, max) = (settings.i64(low), settings.i64(high));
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
        let is_known = |name: &&str| find(ResourceKind::Broker, name).is_some();
        let ranked: Vec<&str> = [min.as_str(), own.as_str(), max].into_iter().filter(is_known).collect();
        problems.extend(ranked.windows(2).filter_map(|pair| order(settings, pair[0], pair[1])));
    }
    for kind in ["consumer", "share", "streams"] {
        let [heartbeat, session] =
            ["heartbeat.interval.ms", "session.timeout.ms"].map(|name| format!("group.{kind}.{name}"));
        if settings.i64(&heartbeat) >= settings.i64(&session) {
            problems.push(format!("{heartbeat} ({}) must be less than {session}", settings.i64(&heartbeat)));
        }
    }
    problems
}

/// A retention time of 0 would delete all records, which is never intended for a whole broker.
fn retention(settings: &Settings) -> Option<String> {
    let decides = ["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
    let decides = decides.into_iter().find(|name| settings.optional_i64(name).is_some())?;
    (settings.optional_i64(decides) == Some(0))
        .then(|| format!("{decides}=0 would delete all records; set a positive retention time, or -1 for no limit"))
}

fn cleaner(settings: &Settings) -> Option<String> {
    let (bytes, threads) = (settings.i64("log.cleaner.dedupe.buffer.size"), settings.i64("log.cleaner.threads"));
    (bytes / threads.max(1) <= DEDUPE_BYTES_MIN).then(|| {
        format!(
            "log.cleaner.dedupe.buffer.size ({bytes}) must be greater than {DEDUPE_BYTES_MIN} bytes times \
             log.cleaner.threads ({threads})"
        )
    })
}

fn memory(settings: &Settings) -> Option<String> {
    let (all, one) = (settings.i64("queued.max.request.bytes"), settings.i64("socket.request.max.bytes"));
    (settings.is_set("queued.max.request.bytes") && all > 0 && all < one)
        .then(|| format!("queued.max.request.bytes ({all}) must be at least socket.request.max.bytes ({one})"))
}

fn idle(settings: &Settings) -> Option<String> {
    let (idle, delay) =
        (settings.i64("connections.max.idle.ms"), settings.i64("connection.failed.authentication.delay.ms"));
    (idle >= 0 && idle <= delay).then(|| {
        format!(
            "connections.max.idle.ms ({idle}) must be greater than connection.failed.authentication.delay.ms \
             ({delay}), or -1 to keep idle connections open"
        )
    })
}

fn addresses(settings: &Settings) -> Option<String> {
    let has_exceptions = settings.text("max.connections.per.ip.overrides").is_some_and(|text| !text.is_empty());
    (settings.i64("max.connections.per.ip") == 0 && !has_exceptions).then(|| {
        "max.connections.per.ip=0 would reject all connections; raise it, or list the allowed addresses \
         in max.connections.per.ip.overrides"
            .to_owned()
    })
}

/// Ignoring an unsupported authorizer would leave the broker without authorization.
fn authorizer(settings: &Settings) -> Option<String> {
    let class = settings.text("authorizer.class.name")?;
    let is_known = ["", acl::CLASS, acl::CLASS_OF_ZOOKEEPER].contains(&&**class);
    (!is_known)
        .then(|| format!("authorizer.class.name={class} is not supported; set it to {} to enforce ACLs", acl::CLASS))
}

fn super_users(settings: &Settings) -> Option<String> {
    let users = settings.text("super.users")?;
    let wrong = acl::split(users).find(|user| !user.contains(':'))?;
    Some(format!(
        "super.users has the invalid principal {wrong:?}: expected TYPE:NAME, such as User:{wrong}, \
         separated by semicolons"
    ))
}

fn protocols(settings: &Settings) -> Option<String> {
    let name = "group.coordinator.rebalance.protocols";
    let has_classic = settings.list(name).iter().any(|protocol| *protocol == "classic");
    (!has_classic).then(|| format!("{name} must include classic"))
}
