//! Validates and executes a plan, in an order in which an interruption loses and exposes nothing.

use super::batches::{AlterConfigs, CreateTopics, RECORDS_MAX, TOPICS_MAX};
use super::{Cluster, Result};
use crate::files::password;
use crate::plan::{Action, Plan};
use operations::error::{OperationError, ignoring};
use operations::text::listed;
use vltava_client::{Acl, AclPermission, AclResource, ConfigChange, ConfigResource, ErrorCode, Target, Text};

const ACLS_MAX: usize = 1000;
/// Assumed for a topic that leaves the number to the brokers.
const DEFAULT_PARTITIONS: usize = 100;

/// The changes of a plan whose action matches, each as its name and the given value.
macro_rules! select {
    ($plan:expr, $action:pat => $value:expr) => {
        $plan.changes.iter().filter_map(|it| if let $action = &it.action { Some((&it.name, $value)) } else { None })
    };
}

impl Cluster {
    /// Has the brokers and the registry check what they can without changing anything, and reads the passwords.
    pub async fn validate(&self, plan: &Plan) -> Result<()> {
        check_allowed(plan)?;
        for (name, user) in select!(plan, Action::SetPassword { user, .. } => user) {
            password(name, &user.password)?;
        }
        self.change_topics(plan, true).await?;
        self.change_quotas(plan, true).await
    }

    /// Stops at the first failure, because later changes may depend on that one.
    pub async fn execute(&self, plan: &Plan) -> Result<()> {
        check_allowed(plan)?;
        self.change_topics(plan, false).await?;
        self.change_subjects(plan).await?;
        for (name, ()) in select!(plan, Action::DeleteTopic => ()) {
            let deleted = ignoring(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, self.client.delete_topic(name.clone()).await);
            deleted.map_err(self.context(&format!("deleting topic {name}")))?;
        }
        self.change_quotas(plan, false).await?;
        // A new user is restricted before it can authenticate, and the caller keeps its own permissions to the end.
        self.change_acls(plan, |it| it.resource != AclResource::Cluster).await?;
        self.change_users(plan).await?;
        self.change_acls(plan, |it| it.resource == AclResource::Cluster).await
    }

    async fn change_topics(&self, plan: &Plan, validate_only: bool) -> Result<()> {
        let defaults =
            Vec::from_iter(select!(plan, Action::SetDefault(it) => it).map(|(name, it)| (name.clone(), it.clone())));
        // No topic inherits a default in passing: overrides are set before the defaults change, and removed after that.
        let is_split = !defaults.is_empty() && !validate_only;
        let is_late = |change: &ConfigChange| is_split && *change == ConfigChange::Delete;
        self.alter_topics(plan, &|it| !is_late(it), validate_only).await?;
        if !defaults.is_empty() {
            let altered =
                self.client.alter_configs(ConfigResource::Broker(Text::default()), defaults, validate_only).await;
            altered.map_err(self.context("altering the cluster defaults"))?;
        }
        self.alter_topics(plan, &is_late, validate_only).await?;
        self.create_topics(plan, validate_only).await?;
        for (name, total) in select!(plan, Action::AddPartitions(total) => *total) {
            let added = self.client.create_partitions(name.clone(), total, validate_only).await;
            added.map_err(self.context(&format!("adding partitions to topic {name}")))?;
        }
        Ok(())
    }

    async fn alter_topics(
        &self,
        plan: &Plan,
        is_due: &dyn Fn(&ConfigChange) -> bool,
        validate_only: bool,
    ) -> Result<()> {
        let due =
            select!(plan, Action::AlterTopic(changes) => Vec::from_iter(changes.iter().filter(|it| is_due(&it.1))));
        for topics in Vec::from_iter(due.filter(|(_, changes)| !changes.is_empty())).chunks(TOPICS_MAX) {
            let altered =
                self.client.call_admin(Target::Any, AlterConfigs { topics, validate_only }, self.timeout).await;
            altered.map_err(self.context("altering topics"))?;
        }
        Ok(())
    }

    async fn create_topics(&self, plan: &Plan, validate_only: bool) -> Result<()> {
        let all = Vec::from_iter(select!(plan, Action::CreateTopic(topic) => topic));
        let (mut rest, timeout_ms) = (&all[..], self.timeout.as_millis().try_into().unwrap_or(i32::MAX));
        while !rest.is_empty() {
            let mut records = 0;
            let fitting = rest.iter().take(TOPICS_MAX).take_while(|(_, topic)| {
                records += topic.config.len()
                    + topic.partitions.and_then(|it| usize::try_from(it).ok()).unwrap_or(DEFAULT_PARTITIONS);
                records <= RECORDS_MAX
            });
            let (topics, later) = rest.split_at(fitting.count().max(1));
            let request = CreateTopics { topics, timeout_ms, validate_only };
            self.client
                .call_admin(Target::Controller, request, self.timeout)
                .await
                .map_err(self.context("creating topics"))?;
            rest = later;
        }
        Ok(())
    }

    async fn change_quotas(&self, plan: &Plan, validate_only: bool) -> Result<()> {
        for (name, (entity, limits)) in select!(plan, Action::AlterQuota(entity, limits) => (entity, limits)) {
            let altered = self.client.alter_quotas(entity.clone(), limits.clone(), validate_only).await;
            altered.map_err(self.context(&format!("altering quota {name}")))?;
        }
        Ok(())
    }

    async fn change_users(&self, plan: &Plan) -> Result<()> {
        for (name, user) in select!(plan, Action::SetPassword { user, .. } => user) {
            let (password, iterations) = (password(name, &user.password)?, user.iterations.map(i32::unsigned_abs));
            for mechanism in &user.mechanisms {
                let stored = self.client.set_password(name.clone(), mechanism, &password, iterations).await;
                stored.map_err(self.context(&format!("setting the password of user {name}")))?;
            }
        }
        for (name, mechanisms) in select!(plan, Action::DeleteCredentials(mechanisms) => mechanisms) {
            for mechanism in mechanisms {
                let removed =
                    ignoring(ErrorCode::RESOURCE_NOT_FOUND, self.client.remove_password(name.clone(), mechanism).await);
                removed.map_err(self.context(&format!("removing user {name}")))?;
            }
        }
        Ok(())
    }

    /// Denials are created first and deleted last.
    async fn change_acls(&self, plan: &Plan, is_due: fn(&Acl) -> bool) -> Result<()> {
        let mut created =
            Vec::from_iter(select!(plan, Action::CreateAcl(acl) => acl).map(|it| it.1.clone()).filter(is_due));
        created.sort_by_key(|it| it.permission == AclPermission::Allow);
        for acls in created.chunks(ACLS_MAX) {
            self.client.create_acls(acls.to_vec()).await.map_err(self.context("creating ACLs"))?;
        }
        let mut deleted =
            Vec::from_iter(select!(plan, Action::DeleteAcl(acl) => acl).map(|it| it.1.clone()).filter(is_due));
        deleted.sort_by_key(|it| it.permission == AclPermission::Deny);
        for acls in deleted.chunks(ACLS_MAX) {
            self.client
                .delete_acls(acls.iter().map(Into::into).collect())
                .await
                .map_err(self.context("deleting ACLs"))?;
        }
        Ok(())
    }
}

fn check_allowed(plan: &Plan) -> Result<()> {
    listed(plan.refusals()).map_or(Ok(()), |refusals| Err(OperationError::failed(format!("refused: {refusals}"))))
}
