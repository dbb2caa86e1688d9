//! The cluster's record bytes within and between racks, and how to reduce the latter.
//!
//! There is advice if at least 10 % of the producers' or the consumers' bytes cross racks or have an unknown rack, and
//! at least 5 MB were seen in the last one to two minutes.

use super::offenders::Finding;
use super::whole;
use crate::text::size;
use serde_json::{Value, json};
use vltava_client::Usage;

/// Less, in a window of one to two minutes, is not worth a change.
const ADVISED_BYTES_MIN: u64 = 5_000_000;
const ADVISED_SHARE_MIN: f64 = 0.1;
const SECONDS_PER_MONTH: f64 = 30.0 * 86_400.0;

const FOR_PRODUCERS: &str = "set client.rack and partitioner.rack.aware=true in producers without keys; if all producers of a \
    topic are in one rack, set its vltava.leader.rack";
const FOR_CONSUMERS: &str = "set each consumer's client.rack to the broker.rack of its zone, keep a replica in that rack, and \
    check that follower fetching is on (docs/scaling.md)";
const FOR_UNKNOWN: &str = "list the clients' networks in vltava.rack.networks (docs/scaling.md)";

#[derive(Debug, Default)]
pub struct RackTraffic {
    produce: Flow,
    replicate: Flow,
    consume: Flow,
}

#[derive(Debug, Default)]
struct Flow {
    same_rack: Amount,
    cross_rack: Amount,
    unknown: Amount,
}

#[derive(Clone, Copy, Debug, Default)]
struct Amount {
    bytes: u64,
    /// The brokers' windows differ in length.
    per_second: f64,
}

impl RackTraffic {
    pub(super) fn add(&mut self, report: &Usage, seconds: f64) {
        let flows = [&mut self.produce, &mut self.replicate, &mut self.consume];
        for (flow, bytes) in flows.into_iter().zip([report.produced, report.replicated, report.consumed]) {
            flow.same_rack.add(bytes.same_rack, seconds);
            flow.cross_rack.add(bytes.cross_rack, seconds);
            flow.unknown.add(bytes.unknown, seconds);
        }
    }

    /// A row for each flow that has traffic.
    pub fn json(&self) -> Value {
        let flows = [("produce", &self.produce), ("replicate", &self.replicate), ("consume", &self.consume)];
        let row = |(name, flow): (&str, &Flow)| {
            json!({
                "flow": name,
                "same_rack_bytes_per_second": whole(flow.same_rack.per_second),
                "cross_rack_bytes_per_second": whole(flow.cross_rack.per_second),
                "unknown_bytes_per_second": whole(flow.unknown.per_second),
            })
        };
        flows.into_iter().filter(|(_, flow)| flow.per_second() > 0.0).map(row).collect()
    }

    /// Replication gets none: crossing racks is its purpose.
    pub fn advice(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (about, flow, fix) in
            [("producers", &self.produce, FOR_PRODUCERS), ("consumers", &self.consume, FOR_CONSUMERS)]
        {
            for (amount, what, fix) in
                [(flow.cross_rack, "cross racks", fix), (flow.unknown, "have an unknown rack", FOR_UNKNOWN)]
            {
                let share = amount.per_second / flow.per_second();
                if amount.bytes >= ADVISED_BYTES_MIN && share >= ADVISED_SHARE_MIN {
                    let [rate, monthly] =
                        [1.0, SECONDS_PER_MONTH].map(|seconds| size(whole(amount.per_second * seconds)));
                    let what = format!("{:.0} % of their bytes {what}: {rate}/s, or {monthly} a month", share * 100.0);
                    findings.push(Finding { about: about.to_owned(), what, fix: fix.to_owned(), is_problem: false });
                }
            }
        }
        findings
    }
}

impl Flow {
    fn per_second(&self) -> f64 {
        self.same_rack.per_second + self.cross_rack.per_second + self.unknown.per_second
    }
}

impl Amount {
    fn add(&mut self, bytes: u64, seconds: f64) {
        self.bytes = self.bytes.saturating_add(bytes);
        self.per_second += bytes as f64 / seconds;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Megabytes in the same, another and an unknown rack.
    fn advice(megabytes: [u64; 3]) -> String {
        let (mut report, mut traffic) = (Usage::default(), RackTraffic::default());
        [report.consumed.same_rack, report.consumed.cross_rack, report.consumed.unknown] = megabytes.map(|it| it << 20);
        report.replicated = report.consumed;
        traffic.add(&report, 60.0);
        traffic.advice().into_iter().map(|finding| finding.what).collect()
    }

    #[test]
    fn only_substantial_client_traffic_gets_advice() {
        assert_eq!([[0, 0, 0], [0, 1, 1], [1000, 50, 50]].map(advice), [""; 3]);
        assert!(advice([30, 60, 0]).starts_with("67 % of their bytes cross racks"));
        assert!(advice([0, 0, 60]).starts_with("100 % of their bytes have an unknown rack"));
    }
}
