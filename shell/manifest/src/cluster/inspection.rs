//! Takes a snapshot. It reads only the sections in use, so a team needs no permissions beyond its own resources.
//!
//! Brokers learn of a change at different times, so every snapshot comes from the same broker. Otherwise a `diff` could list what
//! an `apply` has just verified.

use super::batches::{self, DescribeConfigs, TOPICS_MAX};
use super::{Cluster, Result};
use crate::model::{Entity, Limits, Manifest};
use crate::plan::Options;
use crate::selection::Section;
use crate::settings;
use crate::snapshot::{Snapshot, TopicState};
use metadata::config::ResourceKind;
use operations::error::{Kind, OperationError, is_denial};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::batches::DescribeTopics;
use vltava_client::requests::{Admin, DescribeAcls};
use vltava_client::{
    Acl, AclFilter, AclPattern, AclResource, ConfigResource, ConfigSource, Error, ErrorCode, NodeId, Target, Text,
    Topic,
};

/// A name that is unlikely to have an ACL of its own.
const PROBE: &str = "vltava-visibility-probe";

impl Cluster {
    pub(super) async fn snapshot(&self, manifest: &Manifest, options: &Options) -> Result<Snapshot> {
        let (node, mut snapshot) = self.read_broker().await?;
        let needs = |section, is_empty: bool| !is_empty || options.prunes_any(section);
        let has_defaults = needs(Section::Defaults, manifest.defaults.is_empty());
        let is_needed = |name: &str| manifest.topics.contains_key(name) || options.prunes(Section::Topics, name);
        let denied = self.read_topics(node, &mut snapshot, &|name| has_defaults || is_needed(name)).await?;
        // A topic that is not listed may only be hidden.
        let unlisted = Vec::from_iter(manifest.topics.keys().filter(|it| !snapshot.topics.contains_key(*it)).cloned());
        let hidden = self.first_hidden(node, &unlisted).await?;
        if let Some(name) = denied.iter().find(|it| is_needed(it) && !snapshot.is_internal(it)).or(hidden.as_ref()) {
            let why =
                format!("this principal needs Describe and DescribeConfigs on topic {name}: see `vltava acl why`");
            return Err(OperationError { kind: Kind::Denied, ..OperationError::failed(why) });
        }
        if has_defaults {
            self.read_defaults(node, &mut snapshot).await?;
        }
        if has_defaults || options.prunes_any(Section::Topics) {
            snapshot.is_partial = !denied.is_empty() || self.may_hide_topics(node).await?;
        }
        if needs(Section::Users, manifest.users.is_empty()) {
            snapshot.users = self.users(node).await?;
        }
        if needs(Section::Quotas, manifest.quotas.is_empty()) {
            snapshot.quotas.extend(self.quotas(node).await?);
        }
        if needs(Section::Acls, manifest.acls.is_empty()) {
            match self.acls(node, None).await {
                Err(error) if manifest.acls.is_empty() && error.code() == Some(ErrorCode::SECURITY_DISABLED) => {
                    snapshot.hides_acls = true;
                }
                acls => snapshot.acls.extend(acls.map_err(self.context("listing ACLs"))?),
            }
        }
        if manifest.needs_registry(options) {
            self.read_subjects(node, manifest, options, &mut snapshot).await?;
        }
        Ok(snapshot)
    }

    /// Chooses the broker to read from, and starts a snapshot with its settings.
    pub(super) async fn read_broker(&self) -> Result<(NodeId, Snapshot)> {
        let overview = self.client.overview_of(Vec::new()).await.map_err(self.context("describing the cluster"))?;
        // Kafka lists its brokers in a random order.
        let node = overview.brokers.iter().map(|it| it.node).filter(|it| self.node.is_none_or(|own| own == *it)).min();
        let node = node.ok_or_else(|| OperationError::failed("the broker has not joined its cluster yet"))?;
        let configs = unless_denied(self.client.configs(ConfigResource::broker(node)).await);
        let configs = configs.map_err(self.context("describing a broker"))?.unwrap_or_default();
        let find = |name: &str| configs.iter().find(|it| it.name == name);
        let (mut authorizer, _) = operations::acl::authorizer_of(&configs);
        // Kafka reports only that it is set.
        let hides_allows_unnamed =
            configs.is_empty() || find("allow.everyone.if.no.acl.found").is_some_and(|it| it.value.is_none());
        authorizer.allows_unnamed |= hides_allows_unnamed;
        let registry_topic = find("vltava.schema.registry.topic").and_then(|it| it.value.clone());
        let hides_super_users =
            configs.is_empty() || find("super.users").is_some_and(|it| it.value.is_none() && it.sensitive);
        Ok((
            node,
            Snapshot {
                caller: self.caller.clone(),
                authorizer,
                hides_allows_unnamed,
                hides_super_users,
                registry_topic,
                ..Snapshot::default()
            },
        ))
    }

    /// Returns the topics whose settings the caller may not describe.
    pub(super) async fn read_topics(
        &self,
        node: NodeId,
        snapshot: &mut Snapshot,
        is_wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<Text>> {
        let failed = self.context("describing topics");
        let moves = match unless_denied(self.client.reassignments().await) {
            Err(Error::Unsupported) => None,
            moves => moves.map_err(&failed)?,
        };
        let moves = moves.unwrap_or_default();
        for topic in self.metadata(node, None).await?.into_iter().filter(|it| is_wanted(&it.name)) {
            batches::check(&topic.name, topic.error, None).map_err(|refused| failed(refused.into()))?;
            // A partition that is being moved has its old and its new replicas.
            let factors = topic.partitions.iter().map(|it| {
                moves.get(&(topic.name.clone(), it.index)).map_or(it.replicas.len(), |moving| moving.target().len())
            });
            let replication_factor = factors.min().unwrap_or(0).try_into().unwrap_or(i16::MAX);
            let partitions = topic.partitions.len().try_into().unwrap_or(i32::MAX);
            snapshot.topics.insert(topic.name, TopicState { partitions, replication_factor, ..TopicState::default() });
        }
        let mut denied = Vec::new();
        for names in Vec::from_iter(snapshot.topics.keys().cloned()).chunks(TOPICS_MAX) {
            let results = self.client.call_admin(Target::Node(node), DescribeConfigs(names), self.timeout).await;
            for (name, result) in results.map_err(&failed)? {
                let Some(state) = snapshot.topics.remove(&name) else { continue };
                match result {
                    Ok(batches::Configs { overrides, inherited, sensitive }) => {
                        snapshot.omitted.extend(sensitive.iter().map(|it| format!("the setting {it} of topic {name}")));
                        snapshot.topics.insert(name, TopicState { overrides, inherited, ..state });
                    }
                    // It was deleted after the same broker listed it.
                    Err(refused) if refused.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {}
                    Err(refused) if is_denial(refused.code) => denied.push(name),
                    Err(refused) => return Err(failed(refused.into())),
                }
            }
        }
        Ok(denied)
    }

    pub(super) async fn read_defaults(&self, node: NodeId, snapshot: &mut Snapshot) -> Result<()> {
        let configs = self.client.configs_from(node, ConfigResource::Broker(Text::default())).await;
        for config in configs.map_err(self.context("describing the cluster defaults"))? {
            // Vltava also lists the synonyms of a default.
            let is_own = config.synonyms.first().is_none_or(|it| it.0 == config.name);
            if config.source != ConfigSource::AllBrokers || !is_own || settings::is_operational(&config.name) {
                continue;
            }
            match config
                .value
                .filter(|_| !config.sensitive && settings::check_name(ResourceKind::Broker, &config.name).is_ok())
            {
                Some(value) => drop(snapshot.defaults.insert(config.name.into(), value.into())),
                None => snapshot.omitted.push(format!("the default {}", config.name)),
            }
        }
        Ok(())
    }

    /// Brokers silently leave unauthorized topics out of a listing, but refuse a request that names one.
    pub(super) async fn may_hide_topics(&self, node: NodeId) -> Result<bool> {
        let Some(mut names) = self.probes(node).await? else { return Ok(true) };
        names.retain(|it| metadata::names::validate_topic(it).is_ok());
        Ok(self.first_hidden(node, &Vec::from_iter(names)).await?.is_some())
    }

    /// A name for each topic pattern of the ACLs, and one for the other topics. `None` if the ACLs are hidden.
    pub(super) async fn probes(&self, node: NodeId) -> Result<Option<BTreeSet<Text>>> {
        let acls = match self.acls(node, Some(AclResource::Topic)).await {
            Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => return Ok(Some(BTreeSet::new())),
            acls => unless_denied(acls).map_err(self.context("listing ACLs"))?,
        };
        Ok(acls.map(|acls| {
            let names = acls.into_iter().map(|it| match it.pattern {
                AclPattern::Literal => it.name,
                AclPattern::Prefixed => format!("{}{PROBE}", it.name).into(),
            });
            names.chain([PROBE.into()]).collect()
        }))
    }

    async fn first_hidden(&self, node: NodeId, names: &[Text]) -> Result<Option<Text>> {
        for names in names.chunks(TOPICS_MAX) {
            if let Some(topic) =
                self.metadata(node, Some(names.to_vec())).await?.into_iter().find(|it| is_denial(it.error))
            {
                return Ok(Some(topic.name));
            }
        }
        Ok(None)
    }

    pub(super) async fn users(&self, node: NodeId) -> Result<BTreeMap<Text, BTreeMap<Text, i32>>> {
        let users = self.client.call_admin(Target::Node(node), Admin::describe_users(), self.timeout).await;
        let users = users.map_err(self.context("listing users"))?.into_iter();
        Ok(users.map(|(name, all)| (name, all.into_iter().map(|it| (it.0.name().into(), it.1)).collect())).collect())
    }

    pub(super) async fn quotas(&self, node: NodeId) -> Result<Vec<(Entity, Limits)>> {
        let quotas = self.client.call_admin(Target::Node(node), Admin::describe_quotas(), self.timeout).await;
        quotas.map_err(self.context("listing quotas"))
    }

    pub(super) async fn acls(
        &self,
        node: NodeId,
        resource: Option<AclResource>,
    ) -> std::result::Result<Vec<Acl>, Error> {
        let request = DescribeAcls(AclFilter { resource, ..AclFilter::default() });
        self.client.call_admin(Target::Node(node), request, self.timeout).await
    }

    pub(super) async fn metadata(&self, node: NodeId, names: Option<Vec<Text>>) -> Result<Vec<Topic>> {
        let overview = self.client.call_admin(Target::Node(node), DescribeTopics { names }, self.timeout).await;
        Ok(overview.map_err(self.context("listing topics"))?.topics)
    }
}

fn unless_denied<T>(result: std::result::Result<T, Error>) -> std::result::Result<Option<T>, Error> {
    match result {
        Err(error) if error.code().is_some_and(is_denial) => Ok(None),
        result => result.map(Some),
    }
}
