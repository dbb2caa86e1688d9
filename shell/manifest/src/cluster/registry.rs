//! Reads subjects, and checks and makes their changes.

use super::{Cluster, Result};
use crate::model::{Manifest, Registration, SchemaVersion};
use crate::plan::{Action, Change, Options, Plan};
use crate::selection::Section;
use crate::snapshot::{Snapshot, SubjectState};
use operations::error::OperationError;
use operations::schemas::{Definition, During, Error, RegistryClient, Setting, in_context_of};
use std::collections::BTreeSet;
use vltava_client::{NodeId, Text};

const INVALID_SCHEMA: u32 = 42201;
const REFERENCE_EXISTS: u32 = 42206;

pub(super) type Response<T> = std::result::Result<T, Error>;

impl Cluster {
    fn registry(&self) -> Result<&RegistryClient> {
        self.registry.as_ref().ok_or_else(|| OperationError::usage("the manifest needs a schema registry"))
    }

    pub(super) async fn read_subjects(
        &self,
        node: NodeId,
        manifest: &Manifest,
        options: &Options,
        snapshot: &mut Snapshot,
    ) -> Result<()> {
        let (registry, failed) = (self.registry()?, |error: Error| error.during("reading the schema registry"));
        if manifest.compatibility.is_some() {
            snapshot.compatibility = Some(registry.compatibility(None).await.map_err(failed)?.value);
        }
        if options.prunes_any(Section::Schemas) {
            let names = registry.subjects(false).await.map_err(failed)?;
            snapshot.subjects.extend(names.into_iter().map(|name| (name.into(), SubjectState::default())));
            snapshot.hides_subjects = may_hide_subjects(registry, self.probes(node).await?).await.map_err(failed)?;
        }
        for (name, subject) in &manifest.schemas {
            let state = subject_state(registry, name, &subject.versions).await;
            snapshot.subjects.insert(name.clone(), state.map_err(|it| it.during(&format!("reading subject {name}")))?);
        }
        Ok(())
    }

    /// Turns the registrations that the registry would reject into conflicts. It only reads.
    pub(super) async fn check_subjects(&self, plan: &mut Plan) -> Result<()> {
        for change in &mut plan.changes {
            let Action::Register { version, is_checkable } = &change.action else { continue };
            let checked = match version.pinned {
                Some(pinned) => check_id(self.registry()?, &change.name, pinned.id, &version.definition).await,
                None if *is_checkable => check_compatibility(self.registry()?, &change.name, &version.definition).await,
                None => Ok(()),
            };
            match checked {
                Err(Error::Invalid(why) | Error::Refused { code: INVALID_SCHEMA, message: why, .. }) => {
                    change.action = Action::Conflict(why);
                }
                other => other.map_err(|error| error.during(&change.label()))?,
            }
        }
        Ok(())
    }

    pub(super) async fn change_subjects(&self, plan: &Plan) -> Result<()> {
        let mut pending = Vec::from_iter(plan.changes.iter().filter(|it| it.section == Section::Schemas));
        while !pending.is_empty() {
            // A subject can be deleted only after those that refer to it.
            let mut deferred = Vec::new();
            for &change in &pending {
                match execute(self.registry()?, change).await {
                    Err(error) if error.code() == Some(REFERENCE_EXISTS) && deferred.len() + 1 < pending.len() => {
                        deferred.push(change)
                    }
                    done => done.map_err(|error| error.during(&change.label()))?,
                }
            }
            pending = deferred;
        }
        Ok(())
    }
}

pub(super) async fn subject_state(
    registry: &RegistryClient,
    name: &str,
    declared: &[SchemaVersion],
) -> Response<SubjectState> {
    let own = |setting: Setting| (!setting.is_inherited).then_some(setting.value);
    let mut state = SubjectState {
        versions: unless_missing(registry.versions(name, false).await)?.unwrap_or_default(),
        last_version: unless_missing(registry.versions(name, true).await)?.into_iter().flatten().max().unwrap_or(0),
        compatibility: own(registry.compatibility(Some(name)).await?),
        mode: own(registry.mode(Some(name)).await?),
        matches: Vec::new(),
    };
    for version in declared {
        let found = if state.versions.is_empty() { None } else { find(registry, name, &version.definition).await? };
        state.matches.push(found);
    }
    Ok(state)
}

/// Vltava's registry authorizes a subject by the ACLs of its topic, and those of the topic `:subject:NAME`.
pub(super) async fn may_hide_subjects(registry: &RegistryClient, probes: Option<BTreeSet<Text>>) -> Response<bool> {
    let Some(probes) = probes else { return Ok(true) };
    for name in probes {
        let subject = name.strip_prefix(":subject:").map_or_else(|| format!("{name}-value"), str::to_owned);
        match registry.versions(&subject, false).await {
            Err(Error::Refused { status: 403, .. }) => return Ok(true),
            Ok(_) | Err(Error::Refused { status: 400..500, .. } | Error::Invalid(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

/// The registry decides which texts are the same schema.
async fn find(registry: &RegistryClient, subject: &str, definition: &Definition) -> Response<Option<Registration>> {
    let found = match registry.lookup(subject, definition, false).await {
        // Its references may not be registered yet.
        Err(error) if error.code() == Some(INVALID_SCHEMA) => None,
        found => unless_missing(found)?,
    };
    // A lookup also searches the other contexts.
    let found = found.filter(|it| in_context_of(subject, &it.subject) == subject);
    Ok(found.map(|it| Registration { id: it.id, version: it.version }))
}

async fn check_id(registry: &RegistryClient, subject: &str, id: i32, definition: &Definition) -> Response<()> {
    let uses = unless_missing(registry.versions_of_id(id, Some(subject)).await)?.unwrap_or_default();
    let Some(other) = uses.iter().find(|it| in_context_of(&it.subject, "") == in_context_of(subject, "")) else {
        return Ok(());
    };
    if find(registry, &other.subject, definition).await?.is_some_and(|it| it.id == id) {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "id {id} belongs to another schema, of {}: remove `id` and `version` to get a new one",
        other.subject
    )))
}

async fn check_compatibility(registry: &RegistryClient, subject: &str, definition: &Definition) -> Response<()> {
    match unless_missing(registry.check(subject, None, definition).await)?.filter(|it| !it.is_compatible) {
        Some(verdict) => {
            Err(Error::Invalid(format!("the new schema is incompatible or invalid: {}", verdict.messages.join("; "))))
        }
        None => Ok(()),
    }
}

async fn execute(registry: &RegistryClient, Change { name, action, .. }: &Change) -> Response<()> {
    let scope = Some(name.as_str()).filter(|it| !it.is_empty());
    if let Action::Register { version: SchemaVersion { definition, pinned }, .. } = action {
        match pinned {
            Some(pinned) => registry.import(name, definition, pinned.id, pinned.version).await?,
            None => drop(registry.register(name, definition, false).await?),
        }
    } else if let Action::SetCompatibility(level) = action {
        registry.set_compatibility(scope, Some(level)).await?;
    } else if let Action::SetMode(mode) = action {
        unless_missing(registry.set_mode(scope, mode.as_deref(), mode.is_some()).await)?;
    } else if let Action::DeleteSubject = action {
        unless_missing(registry.delete(name, None, false).await)?;
    }
    Ok(())
}

pub(super) fn unless_missing<T>(response: Response<T>) -> Response<Option<T>> {
    match response {
        Err(error) if error.is_missing() => Ok(None),
        response => response.map(Some),
    }
}
