//! Checks that the link's principal may read the source's records, groups and ACLs.

use super::{Check, idle_patterns};
use crate::peer::{Route, TIMEOUT_MS, fetch_topics};
use crate::status::summary;
use crate::supervisor::acls;
use crate::{Error, Result, Spec, groups};
use client::admin::{AclFilter, AclResource, DescribeAcls};
use client::{FetchTarget, Target};
use futures_util::FutureExt;
use metadata::acl::Acl;
use metadata::names::is_internal;
use types::{ErrorCode, LeaderEpoch, Offset, Text, group_by};
use wire::{FetchRequest, Response};

impl Check {
    /// Fetches one partition of each topic beyond its end, which is authorized as any fetch and returns no records.
    pub(super) async fn read_access(&mut self) -> Result<()> {
        let mut probes = Vec::new();
        for (name, topic) in &self.topology.topics {
            probes.extend(self.topology.routes(name).next().map(|it| (it.1.leader, it)));
            if topic.partitions.iter().any(|it| it.leader.is_none()) {
                self.report.warning(
                    "topics",
                    Some(name),
                    "a partition has no leader in the source, and was not checked",
                );
            }
        }
        for (leader, own) in group_by(probes) {
            let target = |route: &Route| FetchTarget { leader_epoch: LeaderEpoch::NONE, ..route.at(Offset(i64::MAX)) };
            let topics = fetch_topics(own.iter().map(|(name, route)| (name.clone(), target(route))), 1);
            let request = FetchRequest { max_bytes: 1, topics, ..Default::default() };
            let response = self.source.call(Target::Node(leader), request.into(), TIMEOUT_MS).await?;
            let Response::Fetch(response) = response else { return Err(Error::unexpected()) };
            Error::check(response.error_code, None)?;
            if response.responses.is_empty() {
                return Err("the source throttles the link's fetches".to_owned().into());
            }
            for it in &response.responses {
                if it.partitions.iter().any(|it| it.error_code == ErrorCode::TOPIC_AUTHORIZATION_FAILED) {
                    let by_id = own.iter().find(|(_, route)| it.topic.is_empty() && route.topic_id == it.topic_id);
                    let topic = by_id.map_or(&it.topic, |(name, _)| &name.0);
                    self.report.problem("permissions", Some(topic), denied("Read"));
                }
            }
        }
        Ok(())
    }

    pub(super) async fn groups(&mut self) -> Result<()> {
        self.hidden_groups().await;
        let default = Spec::new(self.spec.source.clone());
        let mut listed = self.source.list_groups(self.topology.brokers.iter().copied().collect(), &default).await?;
        let (Spec { groups, excluded_groups, .. }, ids) = (&self.spec, Vec::from_iter(listed.keys()));
        // A reversed link excludes the groups that only this cluster has.
        let exclusions = if self.spec.is_reverse { &default.excluded_groups } else { excluded_groups };
        let idle = [
            idle_patterns("--groups", groups, &default.groups, &ids),
            idle_patterns("--exclude-groups", exclusions, &default.excluded_groups, &ids),
        ];
        idle.into_iter().flatten().for_each(|message| self.report.warning("groups", None, message));
        listed.retain(|id, _| groups.matches(id) && !excluded_groups.matches(id));
        let reads = listed.values().map(|group| {
            let uses_topics =
                |it: groups::Positions| it.keys().any(|(topic, _)| self.topology.topics.contains_key(topic));
            self.source.positions(group, None).map(move |positions| Ok(positions.map(uses_topics))).boxed_local()
        });
        let (mut copied, mut refused, mut failure) = (Vec::new(), Vec::new(), Ok(()));
        for (id, read) in listed.keys().zip(groups::each(reads).await?) {
            match read {
                Ok(uses_topics) => copied.extend(uses_topics.then_some(id)),
                Err(error) if error.code == ErrorCode::GROUP_AUTHORIZATION_FAILED => refused.push(format!("{id:?}")),
                Err(error) => failure = Err(error),
            }
        }
        self.report.groups = copied.len();
        if !refused.is_empty() {
            let message = "the link's principal needs Describe on these groups in the source, or use --exclude-groups";
            self.report.problem("groups", None, format!("{message}: {}", summary(&refused)));
        }
        let (here, mut active) = (self.local.local_groups(&self.spec).await?, Vec::new());
        for group in copied.into_iter().filter_map(|id| here.get(id)) {
            active.extend(self.local.has_members(group).await?.then(|| format!("{:?}", group.id)));
        }
        if !active.is_empty() {
            let message = format!("offsets are not copied while these groups have members here: {}", summary(&active));
            self.report.warning("groups", None, message);
        }
        failure
    }

    /// Without Describe on the cluster, ListGroups omits groups silently. DescribeAcls needs it too, and fails in every release.
    async fn hidden_groups(&mut self) {
        let lacks = match self.source.request(Target::Any, cluster_acls()).await.map_err(|error| error.code) {
            Ok(_) | Err(ErrorCode::SECURITY_DISABLED) => return,
            Err(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => "lacks",
            Err(_) => "may lack",
        };
        let message = format!(
            "groups may be hidden, and their offsets not copied: the link's principal {lacks} Describe on the source cluster, \
             without which it sees only the groups that it may describe"
        );
        self.report.warning("groups", None, message);
    }

    pub(super) async fn acls(&mut self) -> Result<()> {
        if !self.spec.copies_acls {
            return Ok(());
        }
        let here = self.local.request(Target::Any, cluster_acls()).await;
        if here.is_err_and(|error| error.code == ErrorCode::SECURITY_DISABLED) {
            let message = "this cluster has no authorizer, so any client could read the mirrors despite the copied ACLs: set \
                           authorizer.class.name here, or omit --acls";
            self.report.problem("acls", None, message);
        }
        let copied = acls::read(&self.source, &self.spec, &self.topology.topics.keys().cloned().collect()).await;
        let copied =
            copied.map_err(|error| format!("{}; fix that, or omit --acls", error.message.trim_end_matches('.')))?;
        self.report.acls = Some(copied.len());
        let image = self.host.image();
        let is_own = |name: &&Text| {
            !is_internal(name)
                && name.as_str() != "_schemas"
                && image.mirrored_topic(name).is_none()
                && !self.topology.topics.contains_key(*name)
        };
        let own = Vec::from_iter(image.topics().map(|it| &it.name).filter(is_own));
        for acl in copied.iter().filter(|it| it.resource_type == AclResource::Topic.code()) {
            let Some(topic) = own.iter().find(|topic| acls::covers(acl, topic)) else { continue };
            if !image.rules().iter().any(|known| *known == Acl { id: known.id, ..acl.clone() }) {
                let message = format!(
                    "it is not a mirror, but the source's ACL for {} on {:?} would apply to it: create that ACL here to accept \
                     this, or leave out --acls",
                    acl.principal, acl.resource_name
                );
                self.report.problem("acls", Some(topic), message);
            }
        }
        Ok(())
    }
}

fn cluster_acls() -> DescribeAcls {
    DescribeAcls(AclFilter { resource: Some(AclResource::Cluster), ..AclFilter::default() })
}

pub(super) fn denied(operation: &str) -> String {
    format!("not authorized in the source: grant {operation} to the link's principal, or use --exclude-topics")
}
