//! Describes a cluster as a manifest, and lists what that lacks.

use super::registry::{Response, may_hide_subjects, subject_state, unless_missing};
use super::{Cluster, Result};
use crate::model::{
    DEFAULT_ITERATIONS, Manifest, Registration, SchemaVersion, Secret, Subject, Topic, User, entity_label,
};
use crate::selection::{Section, Selector};
use metadata::default_replication::{GROWING, STATUS};
use operations::schemas::{During, Error, RegistryClient, SubjectVersion, Version};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{ConfigEntry, ErrorCode, Text};

#[derive(Default)]
pub struct Export {
    pub manifest: Manifest,
    /// What the caller may not read, or a manifest cannot hold.
    pub omitted: Vec<String>,
}

impl Cluster {
    /// Whether the cluster has a registry's topic, or may hide it.
    pub async fn may_store_schemas(&self) -> Result<bool> {
        let (node, snapshot) = self.read_broker().await?;
        let name = snapshot.registry_topic.as_deref().unwrap_or("_schemas");
        let topics = self.metadata(node, Some(vec![name.into()])).await?;
        Ok(topics.iter().any(|it| it.error != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))
    }

    /// The topics whose replication factor nobody has chosen, and which a manifest must not hold back when the cluster grows.
    async fn growing_topics(&self, names: &[Text]) -> Result<BTreeSet<Text>> {
        let described = self.client.topic_configs(names, &[Text::from_static(STATUS)]).await;
        let described = described.map_err(self.context("describing topics"))?.into_iter();
        let is_growing = |configs: &Vec<ConfigEntry>| ConfigEntry::value_of(configs, STATUS) == Some(GROWING);
        Ok(described.filter(|(_, configs)| configs.as_ref().is_ok_and(is_growing)).map(|(name, _)| name).collect())
    }

    /// Exports the selected resources, or without a selector all of them. Subjects need a registry.
    pub async fn export(&self, only: &[Selector]) -> Result<Export> {
        let selects = |section, name: &str| only.is_empty() || only.iter().any(|it| it.covers(section, name));
        let has = |section| only.is_empty() || only.iter().any(|it| it.kind == section);
        let ((node, mut snapshot), mut export) = (self.read_broker().await?, Export::default());
        let Export { manifest, omitted } = &mut export;
        manifest.sections.extend(Section::ALL.into_iter().filter(|it| has(*it) && *it != Section::Schemas));
        if has(Section::Topics) {
            let denied = self.read_topics(node, &mut snapshot, &|name| selects(Section::Topics, name)).await?;
            if denied.iter().any(|it| !snapshot.is_internal(it)) || self.may_hide_topics(node).await? {
                omitted.push("any topics that this principal may not describe".to_owned());
            }
            let growing = self.growing_topics(&Vec::from_iter(snapshot.topics.keys().cloned())).await?;
            for (name, state) in snapshot.topics.iter().filter(|(name, _)| !snapshot.is_internal(name)) {
                let partitions = Some(state.partitions);
                let replication_factor = (!growing.contains(name)).then_some(state.replication_factor);
                manifest
                    .topics
                    .insert(name.clone(), Topic { partitions, replication_factor, config: state.overrides.clone() });
            }
        }
        let mut named = only.iter().filter(|it| it.kind == Section::Topics).filter_map(Selector::exact_name);
        if let Some(name) = named.find(|name| !manifest.topics.contains_key(*name)) {
            omitted.push(format!("topic {name}, which was not found"));
        }
        if has(Section::Defaults) {
            self.read_defaults(node, &mut snapshot).await?;
            manifest
                .defaults
                .extend(snapshot.defaults.into_iter().filter(|(name, _)| selects(Section::Defaults, name)));
        }
        omitted.extend(snapshot.omitted);
        if has(Section::Users) {
            let users = self.users(node).await?;
            let selected = users.iter().filter(|(name, _)| selects(Section::Users, name));
            manifest.users.extend(selected.map(|(name, stored)| (name.clone(), user(name, stored))));
        }
        if has(Section::Quotas) {
            let quotas = self.quotas(node).await?;
            manifest.quotas.extend(
                quotas.into_iter().filter(|it| !it.1.is_empty() && selects(Section::Quotas, &entity_label(&it.0))),
            );
        }
        if has(Section::Acls) {
            match self.acls(node, None).await {
                Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => {
                    manifest.sections.retain(|it| *it != Section::Acls)
                }
                acls => manifest.acls.extend(acls.map_err(self.context("listing ACLs"))?),
            }
            manifest.acls.retain(|it| selects(Section::Acls, &it.principal));
        }
        if let Some(registry) = self.registry.as_ref().filter(|_| has(Section::Schemas)) {
            let failed = |error: Error| error.during("reading the schema registry");
            if may_hide_subjects(registry, self.probes(node).await?).await.map_err(failed)? {
                omitted.push("any subjects that this principal may not read".to_owned());
            }
            export.add_subjects(registry, &|name| selects(Section::Schemas, name)).await.map_err(failed)?;
        }
        Ok(export)
    }
}

impl Export {
    async fn add_subjects(&mut self, registry: &RegistryClient, selects: &dyn Fn(&str) -> bool) -> Response<()> {
        self.manifest.sections.insert(Section::Schemas);
        if selects("") {
            self.manifest.compatibility = Some(registry.compatibility(None).await?.value);
        }
        for name in registry.subjects(false).await?.into_iter().filter(|name| selects(name)) {
            let state = subject_state(registry, &name, &[]).await?;
            match versions(registry, &name, &state.versions).await? {
                Some(versions) => {
                    self.manifest.schemas.insert(
                        name.into(),
                        Subject { compatibility: state.compatibility, mode: state.mode, versions },
                    );
                }
                None => self.omitted.push(format!("subject {name} (it has metadata or rules)")),
            }
        }
        Ok(())
    }
}

/// `None` if one has a data contract. A copy without it could make producers stop encrypting a field.
async fn versions(registry: &RegistryClient, subject: &str, numbers: &[i32]) -> Response<Option<Vec<SchemaVersion>>> {
    let mut versions = Vec::new();
    for &number in numbers {
        let Some(json) = unless_missing(registry.version_json(subject, Version::Number(number)).await)? else {
            continue;
        };
        if !json["metadata"].is_null() || !json["ruleSet"].is_null() {
            return Ok(None);
        }
        let SubjectVersion { id, version, definition, .. } =
            serde_json::from_value(json).map_err(|error| Error::Invalid(format!("subject {subject}: {error}")))?;
        versions.push(SchemaVersion { definition, pinned: Some(Registration { id, version }) });
    }
    Ok(Some(versions))
}

fn user(name: &str, stored: &BTreeMap<Text, i32>) -> User {
    // Different users must not get the same variable.
    let letter = |byte: u8| match byte {
        b'a'..=b'z' | b'0'..=b'9' => char::from(byte.to_ascii_uppercase()).to_string(),
        b'-' => "_".to_owned(),
        _ => format!("x{byte:02X}"),
    };
    let password = Secret::Variable(format!("PASSWORD_{}", name.bytes().map(letter).collect::<String>()).into());
    let first = stored.values().next().copied();
    let iterations = first.filter(|first| *first != DEFAULT_ITERATIONS && stored.values().all(|it| it == first));
    User { password, mechanisms: stored.keys().cloned().collect(), iterations }
}
