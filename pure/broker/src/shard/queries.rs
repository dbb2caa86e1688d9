//! The queries that shard 0 relays to the shell or to another node: for a node's part of a bug report, and to the mirror worker.

use crate::context::Context;
use crate::interface::diagnostics::Diagnostics;
use crate::interface::operation::{Outcome, ReplyTo};
use crate::interface::rpc::{Address, Rpc, RpcChannel, RpcError};
use crate::interface::{Output, Ticket};
use crate::shard::{Shard, shareable_settings};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, NodeId};
use wire::{DescribeDiagnosticsRequest, DescribeDiagnosticsResponse};

/// Each may hold the text of all metrics.
const DIAGNOSES_MAX: usize = 2;
const MIRROR_QUERIES_MAX: usize = 64;
const TIMEOUT_MS: u64 = 15_000;

/// The requests that wait for the shell or for another node.
#[derive(Default)]
pub(super) struct Queries {
    diagnoses: BTreeMap<Ticket, ReplyTo>,
    mirror: BTreeMap<Ticket, ReplyTo>,
}

impl Queries {
    pub fn query_mirror(&mut self, context: &mut Context, query: Bytes, may_alter: bool, to: ReplyTo) -> Poll<Outcome> {
        if self.mirror.len() >= MIRROR_QUERIES_MAX {
            let message = "too many mirror queries are running";
            return Ready(Outcome::refused(ErrorCode::THROTTLING_QUOTA_EXCEEDED, message));
        }
        let ticket = Ticket(context.next_id());
        self.mirror.insert(ticket, to);
        context.out.push(Output::QueryMirror { ticket, query, may_alter });
        Pending
    }
}

impl Shard {
    pub(super) fn diagnose(&mut self, node: NodeId, to: ReplyTo) -> Poll<Outcome> {
        if self.queries.diagnoses.len() >= DIAGNOSES_MAX {
            return Ready(Outcome::refused(
                ErrorCode::THROTTLING_QUOTA_EXCEEDED,
                "other diagnostics are being gathered",
            ));
        }
        let ticket = Ticket(self.context.next_id());
        if node == self.context.node.id {
            self.context.out.push(Output::Diagnose { ticket });
        } else if let Some(Some(address)) = self.membership.vltava_peers(&self.context).remove(&node) {
            self.relay_diagnostics(ticket, &address);
        } else {
            let message = format!("node {node} is neither an unfenced Vltava broker nor a Vltava voter");
            return Ready(Outcome::refused(ErrorCode::BROKER_NOT_AVAILABLE, message));
        }
        self.queries.diagnoses.insert(ticket, to);
        Pending
    }

    pub(super) fn diagnosed(&mut self, ticket: Ticket, diagnostics: Diagnostics) {
        let (image, node) = (self.context.image.clone(), self.context.node.clone());
        let mut known = BTreeSet::from_iter(self.membership.vltava_peers(&self.context).into_keys().map(|id| id.0));
        known.extend(image.brokers().map(|broker| broker.id.0));
        known.extend(image.controllers().map(|controller| controller.controller_id));
        let response = DescribeDiagnosticsResponse {
            cluster_id: node.cluster_id.clone(),
            node_id: node.id.0,
            known_node_ids: known.into_iter().collect(),
            version: diagnostics.version.into(),
            settings: shareable_settings::text(&image, &self.context.settings.values).into(),
            health: diagnostics.health.into(),
            metrics: diagnostics.metrics.into(),
            log: diagnostics.log.into(),
            ..Default::default()
        };
        self.end_diagnosis(ticket, Outcome::Diagnosed(Box::new(response)));
    }

    fn relay_diagnostics(&mut self, ticket: Ticket, to: &Address) {
        let request = &DescribeDiagnosticsRequest::default();
        let rpc = Rpc { to, channel: RpcChannel::Diagnostics, version: 0, request, timeout_ms: TIMEOUT_MS };
        self.send_rpc(&rpc, move |shard, result| {
            let outcome = result.map_or_else(|error| unreachable(&error), |it| Outcome::Diagnosed(Box::new(it)));
            shard.end_diagnosis(ticket, outcome);
        });
    }

    fn end_diagnosis(&mut self, ticket: Ticket, outcome: Outcome) {
        self.peers.close_idle(&mut self.context, RpcChannel::Diagnostics);
        self.context.done.extend(self.queries.diagnoses.remove(&ticket).map(|to| (to, outcome)));
    }

    pub(super) fn mirror_reported(&mut self, ticket: Ticket, report: Result<Bytes, String>) {
        let outcome =
            report.map_or_else(|why| Outcome::refused(ErrorCode::INVALID_REQUEST, why), Outcome::MirrorReport);
        self.context.done.extend(self.queries.mirror.remove(&ticket).map(|to| (to, outcome)));
    }
}

fn unreachable(error: &RpcError) -> Outcome {
    Outcome::refused(ErrorCode::BROKER_NOT_AVAILABLE, format!("it is unreachable: {error}"))
}
