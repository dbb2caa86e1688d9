//! Begins and cancels the decommission of one broker during the faults. Afterwards the broker must become empty, and is then kept.

use super::SharedOracle;
use crate::host::Host;
use client::{Admin, Options, Target};
use metadata::balancer::DECOMMISSIONED;
use metadata::config::ResourceKind;
use types::{Instant, NodeId, Now, Rng, Text};
use wire::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::{IncrementalAlterConfigsRequest, MetadataRequest, Response};

pub const SUBJECT: &str = "decommission";
const TIMEOUT_MS: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Emptying,
    /// With the id of the last request to cancel.
    Cancelling(Option<u64>),
    Done,
}

pub struct Decommissioner {
    host: Host<Admin>,
    oracle: SharedOracle,
    rng: Rng,
    /// The last one is decommissioned.
    nodes: Vec<NodeId>,
    stage: Stage,
    next_act: Instant,
}

impl Decommissioner {
    #[must_use]
    pub fn new(options: Options, oracle: SharedOracle, nodes: Vec<NodeId>) -> Decommissioner {
        let (rng, host) = (Rng::new(!options.seed), Host::new(Admin::new(options)));
        Decommissioner { host, oracle, rng, nodes, stage: Stage::Emptying, next_act: Instant(0) }
    }

    fn node(&self) -> NodeId {
        *self.nodes.last().expect("a cluster has nodes")
    }

    fn act(&mut self, now: Now) {
        let is_healing = self.oracle.borrow().is_healing;
        self.next_act = now.at.plus_ms(300 + self.rng.below(700));
        // Other faults wait for a healthy cluster too.
        let is_late = is_healing && self.stage != Stage::Done;
        let problems = Vec::from_iter(is_late.then(|| format!("the decommission is at {:?}", self.stage)));
        for node in &self.nodes {
            self.oracle.borrow_mut().views.insert((*node, SUBJECT), (now.at, problems.clone()));
        }
        match self.stage {
            Stage::Emptying if is_healing => {
                self.alter(now, true);
                let all = MetadataRequest { topics: None, allow_auto_topic_creation: false, ..Default::default() };
                self.host.engine.send_once(now.at, Target::Any, all, TIMEOUT_MS);
            }
            Stage::Emptying => {
                let is_decommissioned = !self.rng.one_in(4);
                self.alter(now, is_decommissioned);
            }
            Stage::Cancelling(_) => self.stage = Stage::Cancelling(Some(self.alter(now, false))),
            Stage::Done => {}
        }
    }

    fn alter(&mut self, now: Now, is_decommissioned: bool) -> u64 {
        let config = AlterableConfig {
            name: Text::from_static(DECOMMISSIONED),
            config_operation: i8::from(!is_decommissioned),
            value: is_decommissioned.then(|| self.node().to_string().into()),
            ..Default::default()
        };
        let (resource_type, configs) = (ResourceKind::Broker.code(), vec![config]);
        let resources = vec![AlterConfigsResource { resource_type, configs, ..Default::default() }];
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        self.host.engine.send_once(now.at, Target::Any, request, TIMEOUT_MS)
    }

    fn handle_responses(&mut self) {
        while let Some((number, result)) = self.host.engine.poll() {
            match (result, self.stage) {
                (Ok(Response::Metadata(response)), Stage::Emptying) if !response.topics.is_empty() => {
                    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                    if partitions.all(|it| !it.replica_nodes.contains(&self.node().0)) {
                        self.stage = Stage::Cancelling(None);
                    }
                }
                (Ok(Response::IncrementalAlterConfigs(response)), Stage::Cancelling(Some(sent)))
                    if number == sent && response.responses[0].error_code.is_ok() =>
                {
                    self.stage = Stage::Done;
                }
                _ => {}
            }
        }
    }
}

admin_actor!(Decommissioner);
