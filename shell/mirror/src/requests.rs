//! The admin requests that manage links: AlterMirror for the controller, and QueryMirror for a broker's worker.

use crate::status::DivergedTopic;
use crate::verify;
use client::admin::{AdminRequest, ApiError};
use metadata::acl::{Acl, Operation};
use metadata::mirror::{Cut, SourceTopic};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;
use types::{PartitionIndex, Text};
use wire::alter_mirror_request::{AlteredMirrorTopic, MirrorTopicConfig, MirroredAcl};
use wire::{AlterMirrorRequest, DescribeClusterRequest, QueryMirrorRequest, Request, Response};

pub use metadata::mirror::{Action, Altered, Change};

/// Whether the caller is authorized for the queries that need `Alter` on the cluster. The error of a query does not show that,
/// because all errors of a worker have the same code.
#[derive(Clone, Debug)]
pub struct MayAlter;

/// Any broker forwards it.
#[derive(Clone, Debug)]
pub struct Alter(pub Change);

/// An empty list of topics means all of the link's.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Query {
    /// A `Vec<LinkStatus>` of one link or all, gathered from all brokers.
    Links { link: Option<String> },
    /// As `Links`, from the receiving broker alone.
    Local { link: Option<String> },
    /// A `check::Report` on the link with the text of this `Spec`.
    Check { link: String, settings: String },
    /// A `Vec<String>` with the reasons for which a planned promotion would be refused. Skips the quiet period beyond 10 s.
    PlanPromotion { link: String, topics: Vec<String> },
    /// A `FailoverPlan`.
    PlanFailover { link: String, topics: Vec<String> },
    /// A `Vec<PromotedTopic>` of the links from this cluster.
    Promoted {
        cluster_id: String,
        /// Earlier releases take every topic in the result for an exact copy.
        #[serde(default)]
        with_failovers: bool,
    },
    /// A `Vec<Redelivery>` for the source's share groups.
    Redeliveries { link: String, topics: Vec<String> },
    /// A `Vec<String>` of the link's promoted topics whose diverged records the source has yet to set aside.
    FailingBack { link: String },
    /// A `Vec<DivergedTopic>`.
    PlanSetAside { link: String, topics: Vec<String> },
    /// Removes the diverged records, which the client has saved.
    SetAside { link: String, saved: Vec<DivergedTopic> },
    /// Succeeds on the brokers that truncate their replicas for `SetAside`.
    CanRewind,
    /// Responds once the schemas that the source has now are here.
    CopySchemas { link: String },
    /// `SchemaIds`.
    SchemaIds { topics: Vec<String> },
    /// A `verify::Report`.
    Verify(verify::Request),
}

/// A query with the type of its result.
#[derive(Clone, Debug)]
pub struct Typed<T>(Query, PhantomData<fn() -> T>);

impl Query {
    #[must_use]
    pub fn expecting<T>(self) -> Typed<T> {
        Typed(self, PhantomData)
    }

    /// Whether it needs `Alter` on the cluster. Brokers need not have that for their own queries.
    pub(crate) fn is_privileged(&self) -> bool {
        match self {
            Query::Check { .. }
            | Query::PlanPromotion { .. }
            | Query::Verify(_)
            | Query::Redeliveries { .. }
            | Query::FailingBack { .. }
            | Query::PlanSetAside { .. }
            | Query::SetAside { .. } => true,
            Query::Links { .. }
            | Query::Local { .. }
            | Query::PlanFailover { .. }
            | Query::Promoted { .. }
            | Query::CanRewind
            | Query::CopySchemas { .. }
            | Query::SchemaIds { .. } => false,
        }
    }
}

impl<T: DeserializeOwned> AdminRequest for Typed<T> {
    type Answer = T;

    fn request(&self) -> Request {
        let query = serde_json::to_vec(&self.0).expect("a query has only strings and numbers").into();
        QueryMirrorRequest { query, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<T, ApiError> {
        let Response::QueryMirror(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        serde_json::from_slice(&response.report).map_err(|_| ApiError::foreign())
    }
}

impl AdminRequest for MayAlter {
    type Answer = bool;

    fn request(&self) -> Request {
        DescribeClusterRequest { include_cluster_authorized_operations: true, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<bool, ApiError> {
        let Response::DescribeCluster(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let is_allowed = |operation: Operation| response.cluster_authorized_operations & (1 << operation.code()) != 0;
        Ok(is_allowed(Operation::Alter) || is_allowed(Operation::ClusterAction))
    }
}

impl AdminRequest for Alter {
    type Answer = Altered;

    fn request(&self) -> Request {
        let Change { link, epoch, action, validate_only } = &self.0;
        let named = |names: &[Text]| {
            Vec::from_iter(names.iter().map(|name| AlteredMirrorTopic { name: name.clone(), ..Default::default() }))
        };
        let (name, argument, topics) = match action {
            Action::Create(spec) => ("create", spec.to_string(), Vec::new()),
            Action::Alter(spec) => ("alter", spec.to_string(), Vec::new()),
            Action::Pause => ("pause", String::new(), Vec::new()),
            Action::Resume => ("resume", String::new(), Vec::new()),
            Action::Promote(topics) => ("promote", String::new(), named(topics)),
            Action::Failover(topics) => ("failover", String::new(), named(topics)),
            Action::Remove => ("remove", String::new(), Vec::new()),
            Action::SyncTopics { topics, now } => {
                ("sync-topics", now.0.to_string(), topics.iter().map(topic).collect())
            }
            Action::AdoptDiverged { topics, since } => {
                ("adopt-diverged", since.0.to_string(), topics.iter().map(topic).collect())
            }
            Action::Rewind { topic, cuts } => {
                let configs = cuts.iter().map(cut).collect();
                ("rewind", String::new(), vec![AlteredMirrorTopic { topic_id: *topic, configs, ..Default::default() }])
            }
            Action::Recreate { topic, .. } => {
                ("recreate", String::new(), vec![AlteredMirrorTopic { topic_id: *topic, ..Default::default() }])
            }
            Action::SyncAcls(_) => ("sync-acls", String::new(), Vec::new()),
            Action::Advance(topics) => ("advance", String::new(), named(topics)),
            Action::Refuse(reason) => ("refuse", reason.chars().take(2_000).collect(), Vec::new()),
            Action::Stop { partition: it, reason } => {
                let topic = AlteredMirrorTopic { topic_id: it.topic, partition: it.partition.0, ..Default::default() };
                ("stop", reason.clone(), vec![topic])
            }
        };
        AlterMirrorRequest {
            link: link.clone(),
            link_epoch: epoch.unwrap_or(-1),
            action: Text::from_static(name),
            argument: argument.into(),
            validate_only: *validate_only,
            topics,
            acls: if let Action::SyncAcls(acls) = action { acls.iter().map(acl).collect() } else { Vec::new() },
            ..Default::default()
        }
        .into()
    }

    fn read(&self, response: Response) -> Result<Altered, ApiError> {
        let Response::AlterMirror(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, response.error_message.as_ref())?;
        let failures = response.failures.iter().map(|it| (it.name.detached(), it.message.to_string())).collect();
        Ok(Altered { epoch: response.link_epoch, failures })
    }
}

fn topic(topic: &SourceTopic) -> AlteredMirrorTopic {
    let config = |(name, value)| MirrorTopicConfig { name, value, ..Default::default() };
    AlteredMirrorTopic {
        name: topic.name.clone(),
        topic_id: topic.id,
        partition_count: topic.partitions,
        replication_factor: topic.replication_factor,
        adopts: topic.adopts,
        configs: topic.configs.clone().into_iter().map(config).collect(),
        ..Default::default()
    }
}

fn cut((index, cut): &(PartitionIndex, Cut)) -> MirrorTopicConfig {
    MirrorTopicConfig { name: index.to_string().into(), value: cut.to_string().into(), ..Default::default() }
}

fn acl(acl: &Acl) -> MirroredAcl {
    MirroredAcl {
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.clone(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    }
}
