//! Names the clients that misbehave, with the quota that would contain each, or else what to change in it.
//!
//! A rule compares counts with the client's open connections or its useful requests, so that size alone is no finding.
//! `vltava doctor` applies the rules to the last one to two minutes of usage.
//!
//! | Finding | Thresholds, all of which must be reached |
//! |---|---|
//! | Stalled connections | 3 evictions |
//! | Churn of producer ids or connections | 300 new ones, 5 a second, and 10 for each open connection |
//! | Request flood | 3,000 without records, 500 a second, 50 a second per connection, 90 % of its requests |
//! | Errors | 300 errors, 10 a second, 2 a second per connection, half of its requests |
//! | Most of the bytes | 1 MB/s, and 75 % of all clients' bytes |
//!
//! The last two findings are only notes. The last appears only while a broker reports an overload, such as
//! `congested_disk`, `slow_replication` or `memory_pressure`.

use super::Measure::{
    BytesIn, BytesOut, EmptyRequests, Errors, EvictedConnections, NewConnections, OpenConnections, ProducerIds,
    Requests, ThrottleMs,
};
use super::{ClusterUsage, Measure, Row, whole};
use crate::text::{count, printable, shell_words, size};
use vltava_client::{UsageDimension, UsageKey};

const ANONYMOUS: &str = "ANONYMOUS";
const FINDINGS_PER_FAULT_MAX: usize = 3;
/// A client that is muted for so long each second is already held back by a quota.
const CONTAINED_MS_PER_SECOND: f64 = 250.0;
const DOMINANT_BYTES_PER_SECOND_MIN: f64 = 1e6;
const DOMINANT_SHARE_MIN: f64 = 0.75;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Stalls,
    ProducerChurn,
    ConnectionChurn,
    Flood,
    Errors,
    /// It has most of these bytes, while a broker is short of memory, disk or replication throughput.
    Dominates(Measure),
}

/// A client that misbehaves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub about: String,
    pub what: String,
    pub fix: String,
    /// False if the cause may be the cluster's.
    pub is_problem: bool,
}

/// The clients that misbehave in any cluster.
pub fn faulty(usage: &ClusterUsage) -> Vec<Finding> {
    findings(usage, &[Fault::Stalls, Fault::ProducerChurn, Fault::ConnectionChurn, Fault::Flood, Fault::Errors])
}

/// The clients that have most of the bytes, which matters only while a broker is overloaded.
pub fn dominant(usage: &ClusterUsage) -> Vec<Finding> {
    findings(usage, &[Fault::Dominates(BytesIn), Fault::Dominates(BytesOut)])
}

fn findings(usage: &ClusterUsage, faults: &[Fault]) -> Vec<Finding> {
    faults.iter().flat_map(|fault| offenders(usage, *fault).into_iter().map(|row| fault.finding(usage, row))).collect()
}

/// Each is named once: by its client id, or else by its user, or else by its address.
fn offenders(usage: &ClusterUsage, fault: Fault) -> Vec<&Row> {
    let mut found: Vec<&Row> = Vec::new();
    for dimension in [UsageDimension::ClientId, UsageDimension::User, UsageDimension::Address] {
        let is_everyone = |row: &Row| dimension == UsageDimension::User && row.name() == Some(ANONYMOUS);
        let mut rows = Vec::from_iter(usage.rows(dimension).filter(|row| row.name().is_some() && !is_everyone(row)));
        rows.retain(|row| fault.is_in(usage, row) && !found.iter().any(|it| is_within(it, row) || is_within(row, it)));
        rows.sort_by_key(|row| std::cmp::Reverse(row.total(fault.measure())));
        found.extend(rows);
    }
    found.retain(|row| row.per_second(ThrottleMs) < CONTAINED_MS_PER_SECOND || fault.ignores_throttling());
    found.truncate(FINDINGS_PER_FAULT_MAX);
    found
}

/// Whether all usage of `part` also counts for `outer`.
fn is_within(part: &Row, outer: &Row) -> bool {
    let name = match outer.dimension {
        UsageDimension::User => &part.user,
        UsageDimension::ClientId => &part.client_id,
        UsageDimension::Address => &part.address,
        UsageDimension::Topic => return false,
    };
    name.as_deref() == outer.name()
}

impl Fault {
    fn measure(self) -> Measure {
        match self {
            Fault::Stalls => EvictedConnections,
            Fault::ProducerChurn => ProducerIds,
            Fault::ConnectionChurn => NewConnections,
            Fault::Flood => EmptyRequests,
            Fault::Errors => Errors,
            Fault::Dominates(bytes) => bytes,
        }
    }

    fn ignores_throttling(self) -> bool {
        matches!(self, Fault::Stalls | Fault::ProducerChurn)
    }

    fn is_in(self, usage: &ClusterUsage, row: &Row) -> bool {
        let (total, rate) = (row.total(self.measure()), row.per_second(self.measure()));
        let open = row.total(OpenConnections).max(1) as f64;
        let of_requests = total as f64 / row.total(Requests).max(1) as f64;
        match self {
            Fault::Stalls => total >= 3,
            Fault::ProducerChurn | Fault::ConnectionChurn => total >= 300 && rate >= 5.0 && total as f64 >= 10.0 * open,
            Fault::Flood => total >= 3000 && rate >= 500.0 && rate >= 50.0 * open && of_requests >= 0.9,
            Fault::Errors => total >= 300 && rate >= 10.0 && rate >= 2.0 * open && of_requests >= 0.5,
            Fault::Dominates(bytes) => {
                let clients = || usage.rows(row.dimension).filter(|it| it.key != UsageKey::Nodes);
                let has_records = |it: &&Row| it.total(Requests) > it.total(EmptyRequests);
                rate >= DOMINANT_BYTES_PER_SECOND_MIN
                    && rate >= DOMINANT_SHARE_MIN * clients().map(|it| it.per_second(bytes)).sum::<f64>()
                    && clients().filter(has_records).count() > 1
            }
        }
    }

    fn finding(self, usage: &ClusterUsage, row: &Row) -> Finding {
        let (total, rate) = (row.total(self.measure()), whole(row.per_second(self.measure())));
        let amount = |things: &str| format!("{rate} {things} per second");
        let (what, change, quota) = match self {
            Fault::Stalls => (
                format!(
                    "brokers closed {} in {} s that held memory without progress",
                    count(total, "connection"),
                    usage.window_ms.div_ceil(1000)
                ),
                "check whether the client leaks idle connections, or why it stops sending or reading: its network, its \
                 pauses, or a fetch.max.bytes that is too large for it",
                address_quota(row, 1),
            ),
            Fault::ProducerChurn => (
                format!("it obtains {}, and brokers keep each for producer.id.expiration.ms", amount("producer ids")),
                "reuse one producer, or set enable.idempotence=false if it sends only a few records. No quota limits \
                 producer ids",
                None,
            ),
            Fault::ConnectionChurn => (
                format!("it opens {}", amount("connections")),
                "keep one client open instead of creating one for each task",
                address_quota(row, 2),
            ),
            Fault::Flood => (
                format!("it sends {} that neither write nor return records", amount("requests")),
                "look for a loop without a pause, fetch.max.wait.ms=0, or a commit after each poll",
                client_quota(row, "--cpu", 1),
            ),
            Fault::Errors => (
                format!("{} fail, which is most of them", amount("of its requests")),
                "read the client's log, check its ACLs with `vltava acl why`, and raise its retry.backoff.ms",
                client_quota(row, "--cpu", 1),
            ),
            Fault::Dominates(bytes) => {
                let (verb, option) = if bytes == BytesIn { ("sends", "--produce") } else { ("receives", "--consume") };
                let half = rate / 2 / usage.brokers.len().max(1) as u64;
                let what = format!("it {verb} most of the bytes ({}/s) while a broker is overloaded", size(rate));
                (what, "add capacity, or halve its rate", client_quota(row, option, half))
            }
        };
        let fix = quota.map_or_else(|| change.to_owned(), |quota| format!("{change}. To contain {quota}"));
        Finding { about: about(row), what, fix, is_problem: !matches!(self, Fault::Errors | Fault::Dominates(_)) }
    }
}

fn about(row: &Row) -> String {
    let client = row.client_id.as_ref().map_or("clients".to_owned(), |id| format!("client \"{id}\""));
    let user = row.user.as_ref().filter(|user| *user != ANONYMOUS).map(|user| format!(" of user {user}"));
    let address = row.address.as_ref().map(|address| format!(" at {address}"));
    [Some(client), user, address].into_iter().flatten().collect()
}

/// Connection rates can only be limited by address.
fn address_quota(row: &Row, per_second: u32) -> Option<String> {
    let command = quota_command(&[format!("--ip={}", row.address.as_ref()?), format!("--connect={per_second}")]);
    Some(format!("all clients at this address, run `{command}`"))
}

/// The most specific entity, which takes precedence over other quotas. `None` if it would apply to other clients too.
fn client_quota(row: &Row, option: &str, value: u64) -> Option<String> {
    // A name that was cut, or that must be escaped, cannot be typed; `*` means the default.
    let is_exact = |name: &&str| !["", "*"].contains(name) && !name.ends_with('…') && !name.contains('`');
    let [user, client] =
        [&row.user, &row.client_id].map(|it| it.as_deref().filter(is_exact).filter(|it| printable(it) == *it));
    if client.is_none() && user.is_none_or(|user| user == ANONYMOUS) {
        return None;
    }
    let entity = [user.map(|it| format!("--user={it}")), client.map(|it| format!("--client={it}"))];
    let words = Vec::from_iter(entity.into_iter().flatten().chain([format!("{option}={value}")]));
    let whom = if client.is_some() { "it" } else { "all clients of this user" };
    Some(format!("{whom}, run `{}`", quota_command(&words)))
}

fn quota_command(options: &[String]) -> String {
    shell_words(&["vltava", "quota", "set"].map(str::to_owned), &Vec::from_iter(options.iter().map(String::as_str)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::{Expect, expect};

    /// A user, client id and address, with their counts in 100 seconds.
    type Client<'a> = ([&'a str; 3], &'a [(Measure, u32)]);

    fn check(clients: &[Client<'_>], expected: Expect) {
        let mut usage = ClusterUsage { window_ms: 100_000, ..ClusterUsage::default() };
        let dimensions = [UsageDimension::User, UsageDimension::ClientId, UsageDimension::Address];
        for (names, counts) in clients {
            for (dimension, name) in dimensions.into_iter().zip(names) {
                let [user, client_id, address] = names.map(|name| Some(name.to_owned()));
                let mut row =
                    Row { user, client_id, address, ..Row::empty(dimension, UsageKey::Named((*name).to_owned())) };
                counts
                    .iter()
                    .for_each(|(it, count)| row.amounts[*it as usize] = ((*count).into(), f64::from(*count) / 100.0));
                usage.insert(row);
            }
        }
        let found = faulty(&usage).into_iter().chain(dominant(&usage));
        expected.assert_eq(&String::from_iter(
            found.map(|it| format!("{}: {}\n  {}\n", printable(&it.about), it.what, it.fix)),
        ));
    }

    #[test]
    fn busy_clients_and_a_restarted_fleet_are_no_finding() {
        let producer = [(Requests, 2_000_000), (BytesIn, 4_000_000_000), (Errors, 900), (OpenConnections, 3)];
        let fleet = [
            (NewConnections, 6000),
            (OpenConnections, 3000),
            (ProducerIds, 1000),
            (Requests, 600_000),
            (EmptyRequests, 600_000),
        ];
        let throttled = [(Requests, 90_000), (EmptyRequests, 90_000), (ThrottleMs, 80_000)];
        check(
            &[(["a", "p", "::1"], &producer), (["b", "f", "::2"], &fleet), (["c", "t", "::3"], &throttled)],
            expect![""],
        );
    }

    #[test]
    fn each_fault_names_its_client_once_with_a_remedy() {
        let lambda = [(NewConnections, 200), (ProducerIds, 200), (Requests, 600)];
        check(
            &[
                (["lambda", "f-1", "10.0.0.1"], &lambda),
                (["lambda", "f-2", "10.0.0.1"], &lambda),
                (["lambda", "f-3", "10.0.0.1"], &lambda),
                ([ANONYMOUS, "it's; rm", "10.0.0.2"], &[(Requests, 90_000), (EmptyRequests, 90_000)]),
                ([ANONYMOUS, "\x1b[2J", "10.0.0.3"], &[(Requests, 2000), (Errors, 2000)]),
                (["etl", "*", "10.0.0.4"], &[(Requests, 2000), (BytesIn, 4_000_000_000)]),
                (["shop", "slow", "10.0.0.5"], &[(EvictedConnections, 40)]),
            ],
            expect![[r#"
                client "slow" of user shop at 10.0.0.5: brokers closed 40 connections in 100 s that held memory without progress
                  check whether the client leaks idle connections, or why it stops sending or reading: its network, its pauses, or a fetch.max.bytes that is too large for it. To contain all clients at this address, run `vltava quota set --ip=10.0.0.5 --connect=1`
                clients of user lambda at 10.0.0.1: it obtains 6 producer ids per second, and brokers keep each for producer.id.expiration.ms
                  reuse one producer, or set enable.idempotence=false if it sends only a few records. No quota limits producer ids
                clients of user lambda at 10.0.0.1: it opens 6 connections per second
                  keep one client open instead of creating one for each task. To contain all clients at this address, run `vltava quota set --ip=10.0.0.1 --connect=2`
                client "it's; rm" at 10.0.0.2: it sends 900 requests per second that neither write nor return records
                  look for a loop without a pause, fetch.max.wait.ms=0, or a commit after each poll. To contain it, run `vltava quota set --user=ANONYMOUS '--client=it'\''s; rm' --cpu=1`
                client "\u001b[2J" at 10.0.0.3: 20 of its requests per second fail, which is most of them
                  read the client's log, check its ACLs with `vltava acl why`, and raise its retry.backoff.ms
                client "*" of user etl at 10.0.0.4: it sends most of the bytes (38.1 MiB/s) while a broker is overloaded
                  add capacity, or halve its rate. To contain all clients of this user, run `vltava quota set --user=etl --produce=20000000`
            "#]],
        );
    }
}
