//! The clients of the liveness check, and what they have observed.

mod monitor;
mod prober;
mod single_request;
mod tail;
mod visitor;

pub use monitor::Monitor;
pub use prober::Prober;
pub use single_request::{Reply, SingleRequest};
pub use tail::Tail;
pub use visitor::{Visit, Visitor};

use crate::broker::PORT;
use client::{Admin, Discovery, Options, TopicPartition};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use types::{Instant, NodeId, Offset};
use wire::describe_health_response::DescribedIssue;
use wire::{ApiKey, MetadataResponse};

pub type SharedObservations = Rc<RefCell<Observations>>;

#[derive(Debug, Default)]
pub struct Observations {
    /// The interval of the monitors and probers. The scenario shortens it while it measures a pause.
    pub pace_ms: u64,
    /// When a prober writes next.
    pub next_probe: Instant,
    /// Each node's latest response, and when it was requested.
    pub health: BTreeMap<NodeId, (Instant, Vec<DescribedIssue>)>,
    pub metadata: BTreeMap<NodeId, (Instant, MetadataResponse)>,
    pub partitions: BTreeMap<TopicPartition, Service>,
}

/// How a partition serves its prober and the consumer.
#[derive(Debug, Default)]
pub struct Service {
    /// The send time and offset of the newest acknowledged record.
    pub written: Option<(Instant, Offset)>,
    /// The first attempt since then.
    pub waiting_since: Option<Instant>,
    /// The target of the latest attempt, and its result so far.
    pub attempt: String,
    pub read_up_to: Offset,
}

/// A client of one node, which needs no metadata and so also reaches a fenced one.
fn direct_client(host: &str, request_timeout_ms: u64) -> Admin {
    let options = Options {
        bootstrap: vec![(host.to_owned(), PORT)],
        request_timeout_ms,
        connect_timeout_ms: 1000,
        connect_timeout_ms_max: 1000,
        reconnect_backoff_ms: (50, 400),
        // The last version that names its topics.
        version_caps: BTreeMap::from([(ApiKey::Produce, 12)]),
        ..Options::default()
    };
    Admin::with_discovery(options, Discovery::Direct)
}
