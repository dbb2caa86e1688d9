//! Starts and restarts the two single-node brokers, Apache Kafka and Vltava, with the same settings.

use crate::buckets::Buckets;
use conform::broker::Broker;
use conform::foreign::{install_kafka3, install_kafka44};
use conform::kafka::Kafka;

/// The settings of both brokers, other than their addresses.
const SETTINGS: &[&str] = &[
    "num.partitions=1",
    // Vltava lists a cluster-wide minimum, and refuses to remove it, only if it is set.
    "min.insync.replicas=1",
    "offsets.topic.num.partitions=5",
    "offsets.topic.replication.factor=1",
    "transaction.state.log.num.partitions=5",
    "transaction.state.log.replication.factor=1",
    "transaction.state.log.min.isr=1",
    "transaction.abort.timed.out.transaction.cleanup.interval.ms=50",
    "group.initial.rebalance.delay.ms=0",
    "group.min.session.timeout.ms=100",
    "log.retention.check.interval.ms=3600000",
    "log.cleaner.backoff.ms=3600000",
    "auto.create.topics.enable=true",
    "log.initial.task.delay.ms=3600000",
    "offsets.retention.check.interval.ms=3600000",
    "share.coordinator.state.topic.num.partitions=5",
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    "group.streams.initial.rebalance.delay.ms=0",
    // Nothing expires unless a scenario sets a short timeout for its group.
    "group.share.min.record.lock.duration.ms=1000",
    "group.share.record.lock.duration.ms=600000",
    "group.share.max.record.lock.duration.ms=600000",
    "group.consumer.assignment.interval.ms=0",
    "group.consumer.min.heartbeat.interval.ms=100",
    "group.consumer.min.session.timeout.ms=200",
    "group.consumer.session.timeout.ms=600000",
    "group.consumer.max.session.timeout.ms=600000",
    "group.share.assignment.interval.ms=0",
    "group.share.min.heartbeat.interval.ms=100",
    "group.share.min.session.timeout.ms=200",
    "group.share.session.timeout.ms=600000",
    "group.share.max.session.timeout.ms=600000",
    "group.streams.assignment.interval.ms=0",
    "group.streams.min.heartbeat.interval.ms=100",
    "group.streams.min.session.timeout.ms=200",
    "group.streams.session.timeout.ms=600000",
    "group.streams.max.session.timeout.ms=600000",
];

/// Enables ACLs, and stays within Kafka 3.9's bounds for share groups.
const LEGACY_SETTINGS: &[&str] = &[
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    "group.share.record.lock.duration.ms=30000",
];

/// The addresses of both brokers, and the handles to restart them.
pub struct Peers {
    kafka: Option<Kafka>,
    vltava: Option<Broker>,
    pub addresses: [String; 2],
    /// Last, so that it is removed after the brokers have ended.
    pub buckets: Option<Buckets>,
}

impl Peers {
    /// Starts each broker for which no address is given.
    #[must_use]
    pub fn start(kafka: Option<String>, vltava: Option<String>) -> Peers {
        Peers::start_with(install_kafka44, kafka, vltava, None, &[])
    }

    /// Starts both with tiered storage in a directory each.
    pub fn start_tiered() -> Result<Peers, String> {
        Ok(Peers::start_with(install_kafka44, None, None, Some(Buckets::create()?), &[]))
    }

    /// As `start`, with the last Kafka release that serves the request versions before Kafka 4.
    #[must_use]
    pub fn start_legacy(kafka: Option<String>, vltava: Option<String>) -> Peers {
        Peers::start_with(install_kafka3, kafka, vltava, None, LEGACY_SETTINGS)
    }

    fn start_with(
        install: fn() -> Result<String, String>,
        kafka: Option<String>,
        vltava: Option<String>,
        buckets: Option<Buckets>,
        more: &[&str],
    ) -> Peers {
        let mut overrides = buckets.as_ref().map(Buckets::settings).unwrap_or_default();
        overrides.iter_mut().for_each(|settings| settings.extend(more.iter().map(|it| (*it).to_owned())));
        let [for_kafka, for_vltava] = overrides;
        let jars = kafka.is_none().then(|| install().expect("Kafka can be installed"));
        let started_kafka = jars.map(|jars| Kafka::start_of(Some(&jars), 1, &settings_with(&for_kafka)));
        // Fast rebalances change the heartbeat intervals in responses, and when they are sent.
        let own = ["node.id=0", "vltava.group.fast.rebalance.enable=false"];
        let settings: Vec<&str> = settings_with(&for_vltava).into_iter().chain(own).collect();
        let started_vltava = vltava.is_none().then(|| Broker::start(&settings));
        let addresses = [
            kafka.or_else(|| Some(started_kafka.as_ref()?.bootstrap.clone())).expect("given or started"),
            vltava.or_else(|| Some(started_vltava.as_ref()?.bootstrap())).expect("given or started"),
        ];
        Peers { kafka: started_kafka, vltava: started_vltava, addresses, buckets }
    }

    #[must_use]
    pub fn can_restart(&self) -> bool {
        self.kafka.is_some() && self.vltava.is_some()
    }

    /// Restarts both brokers cleanly on their data, if this process started them.
    pub fn restart(&mut self, for_vltava: &[&str]) {
        if let (Some(kafka), Some(vltava)) = (&mut self.kafka, &mut self.vltava) {
            vltava.stop();
            vltava.again_with(for_vltava);
            kafka.restart();
        }
    }

    /// The end of Vltava's log, for a failure report.
    #[must_use]
    pub fn log_tail(&self) -> String {
        self.vltava.as_ref().map(Broker::log_tail).unwrap_or_default()
    }
}

fn settings_with(overrides: &[String]) -> Vec<&str> {
    let name = |setting: &str| setting.split('=').next().map(str::to_owned);
    let kept = SETTINGS.iter().copied().filter(|setting| overrides.iter().all(|other| name(other) != name(setting)));
    kept.chain(overrides.iter().map(String::as_str)).collect()
}
