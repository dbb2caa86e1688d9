//! The workloads: real client state machines that report their results to the oracle.

/// Implements `Actor` for a type with a `host`: calls `handle_responses` after each input, and `act` when
/// `next_act` is due.
macro_rules! admin_actor {
    ($name:ty) => {
        impl crate::actor::Actor for $name {
            fn handle(
                &mut self,
                now: types::Now,
                input: crate::actor::ActorInput,
                out: &mut Vec<crate::actor::ActorOutput>,
            ) {
                self.host.input(now, input);
                self.handle_responses();
                if now.at >= self.next_act {
                    self.act(now);
                }
                self.host.output(out);
            }

            fn next_wake(&self) -> Option<types::Instant> {
                let engine = crate::host::Engine::next_wake(&self.host.engine);
                engine.into_iter().chain([self.next_act]).min()
            }
        }
    };
}

mod admin;
mod auditor;
mod copier;
pub mod decommissioner;
mod finalizer;
pub mod groups;
mod inspector;
pub mod liveness;
mod member;
mod metadata_migrator;
mod mover;
mod offset_monitor;
mod reader;
mod reassigner;
pub mod sasl_client;
pub mod schema_writer;
mod security_admin;
mod sender;
mod steady_writer;
mod tiered_client;
mod transactor;
mod undeleter;
mod writer;

pub use admin::{Administrator, NewTopic, create};
pub use auditor::Auditor;
pub use copier::{Copier, Pipeline};
pub use finalizer::Finalizer;
pub use inspector::Inspector;
pub(crate) use inspector::LEADERLESS_MS;
pub use member::{GroupMember, Recipe};
pub use metadata_migrator::MetadataMigrator;
pub use mover::Mover;
pub use offset_monitor::OffsetMonitor;
pub use reader::Reader;
pub use reassigner::Reassigner;
pub use security_admin::{CLIENT, SecurityAdmin};
pub use sender::Sender;
pub use steady_writer::{Phase, SteadyLoad, SteadyWriter};
pub use tiered_client::TieredClient;
pub use transactor::ProducerRecipe;
pub use undeleter::{Undeleter, Unread};
pub use writer::Writer;

use crate::oracle::Oracle;
use client::{Consumer, TopicPartition};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use types::{ErrorCode, Now, Offset, Rng};
use wire::ApiKey;

/// No topic of a cluster has a higher `min.insync.replicas`.
pub(crate) const ISR_MIN: usize = 2;

/// Shared by all actors of a single-threaded world.
pub type SharedOracle = Rc<RefCell<Oracle>>;

/// An interval below `bound_ms`. Short ones are rare, because idle polling would take most of the CPU time.
pub fn poll_interval_ms(rng: &mut Rng, bound_ms: u64) -> u64 {
    if rng.one_in(8) { rng.below(bound_ms) } else { rng.below(bound_ms * bound_ms).isqrt() }
}

/// A client's connection settings: short time-outs, and sometimes the versions of an older client.
#[must_use]
pub fn options(rng: &mut Rng, hosts: &[String]) -> client::Options {
    let mut caps = BTreeMap::new();
    if rng.one_in(3) {
        // No actor sends these, and a draw for them would change the runs of `seeds.txt`.
        let unused = [ApiKey::UnregisterController, ApiKey::StreamsGroupTopologyDescriptionUpdate];
        for key in ApiKey::ALL.iter().filter(|key| key.is_kafka() && !unused.contains(key)) {
            let versions = key.versions();
            let span = u64::try_from(versions.end() - versions.start() + 1).expect("a range is not negative");
            if rng.one_in(2) {
                let less = i16::try_from(rng.below(span)).expect("few versions");
                caps.insert(*key, versions.end() - less);
            }
        }
    }
    // A client whose Metadata version has no topic ids cannot use them (KIP-516).
    if caps.get(&ApiKey::Metadata).is_some_and(|cap| *cap < 10) {
        for (key, last) in
            [(ApiKey::Produce, 12), (ApiKey::Fetch, 12), (ApiKey::OffsetCommit, 9), (ApiKey::OffsetFetch, 9)]
        {
            let cap = caps.entry(key).or_insert(last);
            *cap = last.min(*cap);
        }
    }
    client::Options {
        bootstrap: hosts.iter().map(|host| (host.clone(), crate::broker::PORT)).collect(),
        request_timeout_ms: 1000 + rng.below(2000),
        connect_timeout_ms: 500,
        connect_timeout_ms_max: 500,
        retry_backoff_ms: (5, 100),
        reconnect_backoff_ms: (5, 50),
        metadata_max_age_ms: 300 + rng.below(3000),
        allow_auto_create_topics: false,
        version_caps: caps,
        seed: rng.next_u64(),
        ..client::Options::default()
    }
}

/// A consumer can receive a corrupt batch until the damage is found (F17), and then tries again. Any other error is a violation.
fn retry_stuck(
    consumer: &mut Consumer,
    now: Now,
    partition: TopicPartition,
    position: Offset,
    code: ErrorCode,
    has_damage: bool,
) {
    assert!(
        has_damage && code == ErrorCode::CORRUPT_MESSAGE,
        "{}-{} cannot be read at {position}: {code}",
        partition.0,
        partition.1
    );
    consumer.seek(now, &partition, Ok(position.into()));
}
