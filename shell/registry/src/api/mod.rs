//! The REST API. A request is decided on a snapshot of the catalog, without I/O, so a change can be decided again when
//! another node was faster.

mod checking;
mod deletion;
pub mod error;
mod matching;
mod proposal;
mod registration;
mod route;
mod schemas;
mod settings;
mod subjects;
#[cfg(test)]
mod tests;

pub use error::{ApiError, error_response};
pub use registration::IMPORTED_ID_MAX;
pub use route::{Request, Route};
pub use settings::config_value;

use route::Selector;

use crate::catalog::{Catalog, Mode, Place};
use crate::records::{Change, Checkpoint, Key};
use crate::subject::{GLOBAL_CONTEXT, Subject};
use crate::{Action, AuditEvent, Caller, Compatibility, History, Resource};
use axum::http::Response;
use schema::Format;
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use vltava_client::Bytes;

/// The largest schema, with room for its escapes.
pub const BODY_BYTES_MAX: usize = 3 << 20;

/// What a decision depends on besides the catalog.
#[derive(Clone)]
pub struct Conditions {
    pub default_compatibility: Compatibility,
    pub version: &'static str,
    pub now_ms: i64,
    pub history: History,
    pub cluster_id: Option<String>,
    /// Whether another registry, or damage, prevents changes.
    pub is_read_only: bool,
}

pub struct Decision {
    pub result: Result<String, ApiError>,
    /// They must be stored before the result is returned.
    pub changes: Vec<Change>,
    pub checkpoint: Checkpoint,
    /// The permission that was denied, or else the first one that the request needed.
    permission: Option<(Action, Subject)>,
}

struct Call<'a> {
    catalog: &'a Catalog,
    request: &'a Request,
    caller: &'a dyn Caller,
    conditions: &'a Conditions,
    changes: Vec<Change>,
    checkpoint: Checkpoint,
    permission: RefCell<Option<(Action, Subject)>>,
    parsed_bytes: Cell<usize>,
}

type Reply = Result<Value, ApiError>;

pub fn decide(catalog: &Catalog, request: &Request, caller: &dyn Caller, conditions: &Conditions) -> Decision {
    let mut call = Call {
        catalog,
        request,
        caller,
        conditions,
        changes: Vec::new(),
        checkpoint: catalog.checkpoint(&conditions.history),
        permission: RefCell::default(),
        parsed_bytes: Cell::new(0),
    };
    let result = call.run();
    let changes = if result.is_ok() { call.changes } else { Vec::new() };
    Decision { result, changes, checkpoint: call.checkpoint, permission: call.permission.into_inner() }
}

impl Decision {
    pub fn failed(error: ApiError) -> Decision {
        Decision { result: Err(error), changes: Vec::new(), checkpoint: Checkpoint::default(), permission: None }
    }

    /// Changes that belong to no request.
    pub fn storing(changes: Vec<Change>, checkpoint: Checkpoint) -> Decision {
        Decision { result: Ok(String::new()), changes, checkpoint, permission: None }
    }

    /// The keys and values of the batch that stores the changes.
    pub fn records(&self, catalog: &Catalog) -> Vec<(Vec<u8>, Option<String>)> {
        let mut records = Vec::new();
        // Compaction could otherwise leave a rejected record as the first, or the only one, with its id.
        let rivals = self.changes.iter().flat_map(|change| catalog.rivals(&change.key)).cloned().map(Change::tombstone);
        for Change { key, value } in Vec::from_iter(rivals).iter().chain(&self.changes) {
            // An older value under other key bytes would reappear once compaction has removed the tombstone.
            records
                .extend(catalog.spellings(key).filter(|_| value.is_none()).map(|spelling| (spelling.to_vec(), None)));
            records.push((key.encode(), value.as_ref().map(Value::to_string)));
        }
        records.push((Key::Checkpoint.encode(), Some(json!(self.checkpoint).to_string())));
        records
    }

    /// Drops the changes.
    pub fn refused(self, error: ApiError) -> Decision {
        Decision { result: Err(error), changes: Vec::new(), ..self }
    }

    pub fn not_stored(self, error: ApiError) -> Decision {
        Decision { result: Err(error), ..self }
    }

    /// Audits a denial, or a request that had something to store. Producers register their schemas whenever they start.
    pub fn respond(self, request: &Request, caller: &dyn Caller) -> Response<Bytes> {
        let response = self.result.map_or_else(|error| error.response(), error::response);
        let status = response.status().as_u16();
        if let Some((action, subject)) = self.permission.filter(|_| status == 403 || !self.changes.is_empty()) {
            let (method, path) = (request.method.as_str(), &request.path);
            caller.audit(AuditEvent { method, path, action, resource: resource(&subject), status });
        }
        response
    }
}

/// A context has no permissions of its own, because its configuration and mode affect other users' subjects.
fn resource(subject: &Subject) -> Resource<'_> {
    if subject.name().is_empty() { Resource::Registry } else { Resource::Subject(subject.as_str()) }
}

impl Call<'_> {
    /// Returns the body of the response.
    fn run(&mut self) -> Result<String, ApiError> {
        let text_of = |version: Value| version["schema"].as_str().unwrap_or_default().to_owned();
        let reply = match &self.request.route {
            Route::Root => Ok(json!({})),
            Route::ClusterId => {
                let clusters = json!({ "kafka-cluster": self.conditions.cluster_id, "schema-registry-cluster": "schema-registry" });
                Ok(json!({ "id": "", "scope": { "path": [], "clusters": clusters } }))
            }
            Route::ServerVersion => Ok(json!({ "version": self.conditions.version, "commitId": "vltava" })),
            Route::Types => Ok(json!(Format::ALL.map(Format::name))),
            Route::Schema(id) => self.schema(*id),
            Route::SchemaText(id) => return self.schema(*id).map(text_of),
            Route::SubjectsOfId(id) => self.subjects_of_id(*id),
            Route::VersionsOfId(id) => self.versions_of_id(*id),
            Route::IdsOfGuid(guid) => self.ids_of_guid(*guid),
            Route::Schemas => return self.schemas(),
            Route::Subjects => self.subjects(),
            Route::Versions(subject) => self.version_numbers(&self.readable(subject)?),
            Route::Version(subject, selector) => self.version(&self.readable_version(subject, *selector)?, *selector),
            Route::VersionText(subject, selector) => {
                return self.version(&self.readable_version(subject, *selector)?, *selector).map(text_of);
            }
            Route::VersionWithMetadata(subject) => self.version_with_metadata(&self.readable(subject)?),
            Route::ReferencedBy(subject, selector) => self.referenced_by(&self.readable(subject)?, *selector),
            Route::LookUp(subject) => self.look_up(&self.readable(subject)?),
            Route::Check(subject, selector) => self.check(&self.readable(subject)?, *selector),
            Route::Config(scope) => self.config(scope),
            Route::Mode(scope) => self.mode(scope),
            Route::Contexts => self.contexts(),
            Route::Associations(topic) => self.associations(topic),
            Route::Register(subject) => self.register(&self.resolve(subject, Action::Write)?),
            Route::DeleteSubject(subject) => self.delete_subject(&self.resolve(subject, Action::Delete)?),
            Route::DeleteVersion(subject, selector) => {
                self.delete_version(&self.resolve(subject, Action::Delete)?, *selector)
            }
            Route::SetConfig(scope) => self.set_config(scope),
            Route::DeleteConfig(scope) => self.delete_config(scope),
            Route::SetMode(scope) => self.set_mode(scope),
            Route::DeleteMode(scope) => self.delete_mode(scope),
            Route::DeleteContext(context) => self.delete_context(context),
        };
        Ok(reply?.to_string())
    }

    fn may_read(&self, subject: &Subject) -> bool {
        self.caller.is_allowed(Action::Read, resource(subject))
    }

    fn require(&self, action: Action, subject: &Subject) -> Result<(), ApiError> {
        if self.caller.is_allowed(action, resource(subject)) {
            self.permission.borrow_mut().get_or_insert_with(|| (action, subject.clone()));
            return Ok(());
        }
        self.permission.replace(Some((action, subject.clone())));
        let on = if subject.name().is_empty() { "the registry".to_owned() } else { format!("the subject '{subject}'") };
        Err(ApiError::new(error::FORBIDDEN, format!("User is denied operation {action:?} on {on}")))
    }

    fn readable(&self, subject: &Subject) -> Result<Subject, ApiError> {
        self.resolve(subject, Action::Read)
    }

    /// Clients fetch references this way, so no alias hides a version that another refers to.
    fn readable_version(&self, subject: &Subject, selector: Selector) -> Result<Subject, ApiError> {
        let Selector::Number(number) = selector else { return self.readable(subject) };
        let place = (subject.clone(), number);
        if self.catalog.referrers(&place).next().is_none() {
            return self.readable(subject);
        }
        // A schema is useless without its references, and whoever registered it could have copied their text into it.
        if !self.is_referenced(place) {
            self.require(Action::Read, subject)?;
        }
        Ok(subject.clone())
    }

    /// Whether a chain of references leads to this version from one that the caller may read.
    fn is_referenced(&self, target: Place) -> bool {
        let (mut pending, mut seen) = (vec![&target], BTreeSet::new());
        while let Some(place) = pending.pop() {
            if self.may_read(&place.0) {
                return true;
            }
            if !self.caller.is_forbidden(place.0.as_str()) {
                pending
                    .extend(self.catalog.referrers(place).map(|(place, _)| place).filter(|place| seen.insert(*place)));
            }
        }
        false
    }

    /// Follows an alias, and requires the permission on the subject that it stands for.
    fn resolve(&self, subject: &Subject, action: Action) -> Result<Subject, ApiError> {
        let config = self.catalog.config(subject);
        let alias = config.as_ref().and_then(|config| config.text("alias"));
        let subject = alias.map_or_else(|| subject.clone(), |alias| Subject::within(subject.context(), alias));
        if subject.name().is_empty() || subject.as_str().starts_with(GLOBAL_CONTEXT) {
            return Err(ApiError::new(error::INVALID_SUBJECT, format!("'{subject}' is a context, not a subject")));
        }
        self.require(action, &subject)?;
        Ok(subject)
    }

    /// Returns the mode, if it allows changes.
    fn require_writable(&self, subject: &Subject) -> Result<Mode, ApiError> {
        match self.catalog.effective_mode(subject) {
            mode @ (Mode::ReadWrite | Mode::Import) => Ok(mode),
            Mode::ReadOnly | Mode::ReadOnlyOverride => {
                let what =
                    if subject.name().is_empty() { "The registry".to_owned() } else { format!("Subject {subject}") };
                Err(ApiError::not_permitted(format!("{what} is in read-only mode")))
            }
            Mode::Forward => Err(ApiError::unsupported("the mode FORWARD")),
        }
    }
}
