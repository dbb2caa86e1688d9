//! The calls of the registry's REST API.

use super::error::Error;
use super::model::{Definition, Found, Setting, SubjectVersion, Verdict, Version, VersionName};
use super::transport::{Response, Transport};
use crate::Bytes;
use hyper::Method;
use hyper::header::{ACCEPT, CONTENT_TYPE};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use schema::frame::SchemaId;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::rc::Rc;

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// The characters of an error message that are kept. A registry may quote whole schemas.
const MESSAGE_CHARS_MAX: usize = 2000;
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Subjects have their context as a prefix, as in `:.staging:rivers-value`. Clones share the transport.
#[derive(Clone)]
pub struct RegistryClient {
    transport: Rc<dyn Transport>,
}

impl RegistryClient {
    pub fn new(transport: impl Transport + 'static) -> RegistryClient {
        RegistryClient { transport: Rc::new(transport) }
    }

    pub fn name(&self) -> String {
        self.transport.name()
    }

    /// The id of the Kafka cluster that stores the schemas.
    pub async fn cluster_id(&self) -> Result<String, Error> {
        self.text_at(&self.get("/v1/metadata/id".to_owned()).await?, "/scope/clusters/kafka-cluster")
    }

    pub async fn contexts(&self) -> Result<Vec<String>, Error> {
        self.get("/contexts".to_owned()).await
    }

    /// The subjects of all contexts.
    pub async fn subjects(&self, with_deleted: bool) -> Result<Vec<String>, Error> {
        self.get(format!("/subjects?deleted={with_deleted}")).await
    }

    pub async fn versions(&self, subject: &str, with_deleted: bool) -> Result<Vec<i32>, Error> {
        self.get(format!("/subjects/{}/versions?deleted={with_deleted}", segment(subject)?)).await
    }

    pub async fn version(&self, subject: &str, version: Version, with_deleted: bool) -> Result<SubjectVersion, Error> {
        self.get(format!("/subjects/{}/versions/{version}?deleted={with_deleted}", segment(subject)?)).await
    }

    /// An id is unique only within a context, which the registry finds from `subject`.
    pub async fn schema(&self, id: SchemaId, subject: Option<&str>) -> Result<Found, Error> {
        match id {
            SchemaId::Id(id) => self.get(format!("/schemas/ids/{id}{}", subject_query(subject))).await,
            SchemaId::Guid(guid) => self.get(format!("/schemas/guids/{guid}")).await,
        }
    }

    /// The versions that have this schema.
    pub async fn versions_of_id(&self, id: i32, subject: Option<&str>) -> Result<Vec<VersionName>, Error> {
        self.get(format!("/schemas/ids/{id}/versions{}", subject_query(subject))).await
    }

    /// The ids of the schemas that refer to this version.
    pub async fn referenced_by(&self, subject: &str, version: Version) -> Result<Vec<i32>, Error> {
        self.get(format!("/subjects/{}/versions/{version}/referencedby", segment(subject)?)).await
    }

    /// Returns the schema's id. Registering it again changes nothing.
    pub async fn register(&self, subject: &str, definition: &Definition, normalize: bool) -> Result<i32, Error> {
        #[derive(Deserialize)]
        struct Registered {
            id: i32,
        }
        let path = format!("/subjects/{}/versions{}", segment(subject)?, flag("?normalize=true", normalize));
        self.call(Method::POST, path, Some(definition.body())).await.map(|Registered { id }| id)
    }

    /// Registers a schema with a given id and version. The subject must be in the mode IMPORT.
    pub async fn import(&self, subject: &str, definition: &Definition, id: i32, version: i32) -> Result<(), Error> {
        let mut body = definition.body();
        (body["id"], body["version"]) = (id.into(), version.into());
        self.exchange(Method::POST, format!("/subjects/{}/versions", segment(subject)?), Some(body)).await.map(drop)
    }

    /// A version with all its fields, including metadata and rules.
    pub async fn version_json(&self, subject: &str, version: Version) -> Result<Value, Error> {
        self.get(format!("/subjects/{}/versions/{version}", segment(subject)?)).await
    }

    /// The version of the subject that has this schema.
    pub async fn lookup(
        &self,
        subject: &str,
        definition: &Definition,
        normalize: bool,
    ) -> Result<SubjectVersion, Error> {
        let path = format!("/subjects/{}{}", segment(subject)?, flag("?normalize=true", normalize));
        self.call(Method::POST, path, Some(definition.body())).await
    }

    /// Checks against one version, or without one against those that a registration would be checked against.
    pub async fn check(
        &self,
        subject: &str,
        version: Option<Version>,
        definition: &Definition,
    ) -> Result<Verdict, Error> {
        let version = version.map(|version| format!("/{version}")).unwrap_or_default();
        let path = format!("/compatibility/subjects/{}/versions{version}?verbose=true", segment(subject)?);
        self.call(Method::POST, path, Some(definition.body())).await
    }

    /// The level that applies to a subject, or without one the registry's.
    pub async fn compatibility(&self, subject: Option<&str>) -> Result<Setting, Error> {
        self.setting("/config", subject, "/compatibilityLevel").await
    }

    /// Without a level, removes the setting.
    pub async fn set_compatibility(&self, subject: Option<&str>, level: Option<&str>) -> Result<(), Error> {
        self.set(scoped("/config", subject)?, level.map(|level| json!({ "compatibility": level }))).await
    }

    /// The mode that applies to a subject, or without one the registry's.
    pub async fn mode(&self, subject: Option<&str>) -> Result<Setting, Error> {
        self.setting("/mode", subject, "/mode").await
    }

    /// Without a mode, removes the setting. `force` allows IMPORT although there are schemas.
    pub async fn set_mode(&self, subject: Option<&str>, mode: Option<&str>, force: bool) -> Result<(), Error> {
        let path = scoped("/mode", subject)? + flag("?force=true", force);
        self.set(path, mode.map(|mode| json!({ "mode": mode }))).await
    }

    /// Deletes one version or all, and returns their numbers. Only what is soft-deleted can be deleted permanently.
    pub async fn delete(&self, subject: &str, version: Option<Version>, is_permanent: bool) -> Result<Vec<i32>, Error> {
        let (subject, query) = (segment(subject)?, flag("?permanent=true", is_permanent));
        let Some(version) = version else {
            return self.call(Method::DELETE, format!("/subjects/{subject}{query}"), None).await;
        };
        let path = format!("/subjects/{subject}/versions/{version}{query}");
        self.call(Method::DELETE, path, None).await.map(|version| vec![version])
    }

    /// Reads any path of the API, and returns `None` for the status 404. An error does not quote the response, which may
    /// repeat credentials, so it can be stored.
    pub async fn resource<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, Error> {
        let response = self.send(Method::GET, path.to_owned(), None).await?;
        match response.status().as_u16() {
            200..300 => {
                serde_json::from_slice(response.body()).map(Some).map_err(|_| self.unexpected("an unexpected body"))
            }
            404 => Ok(None),
            status => {
                Err(Error::Refused { status, code: status.into(), message: format!("HTTP {}", response.status()) })
            }
        }
    }

    async fn setting(&self, root: &str, subject: Option<&str>, pointer: &str) -> Result<Setting, Error> {
        let path = scoped(root, subject)?;
        match self.get::<Value>(path.clone()).await {
            Ok(own) if own.pointer(pointer).is_some_and(Value::is_string) => {
                return Ok(Setting { value: self.text_at(&own, pointer)?, is_inherited: false });
            }
            Err(error) if !error.is_missing() => return Err(error),
            Ok(_) | Err(_) => {}
        }
        let mut inherited: Value = self.get(format!("{path}?defaultToGlobal=true")).await?;
        // A subject's configuration may have other settings but no level.
        if !inherited.pointer(pointer).is_some_and(Value::is_string) {
            inherited = self.get(root.to_owned()).await?;
        }
        Ok(Setting { value: self.text_at(&inherited, pointer)?, is_inherited: true })
    }

    async fn set(&self, path: String, body: Option<Value>) -> Result<(), Error> {
        let method = if body.is_some() { Method::PUT } else { Method::DELETE };
        self.exchange(method, path, body).await.map(drop)
    }

    async fn get<T: DeserializeOwned>(&self, path: String) -> Result<T, Error> {
        self.call(Method::GET, path, None).await
    }

    async fn call<T: DeserializeOwned>(&self, method: Method, path: String, body: Option<Value>) -> Result<T, Error> {
        let body = self.exchange(method, path, body).await?;
        serde_json::from_slice(&body).map_err(|error| match error.is_data() {
            true => self.unexpected(&format!("unexpected JSON ({})", excerpt(&error.to_string()))),
            false => self.unexpected("a response that is not JSON"),
        })
    }

    async fn exchange(&self, method: Method, path: String, body: Option<Value>) -> Result<Bytes, Error> {
        let response = self.send(method, path, body).await?;
        if response.status().is_success() { Ok(response.into_body()) } else { Err(self.refusal(&response)) }
    }

    async fn send(&self, method: Method, path: String, body: Option<Value>) -> Result<Response, Error> {
        let mut request = hyper::Request::builder().method(method).uri(path).header(ACCEPT, MEDIA_TYPE);
        if body.is_some() {
            request = request.header(CONTENT_TYPE, MEDIA_TYPE);
        }
        let request = request.body(body.map(|body| body.to_string().into()).unwrap_or_default());
        let request = request.map_err(|error| Error::Invalid(format!("invalid request: {error}")))?;
        self.transport.send(request).await.map_err(|error| {
            let message = format!("cannot reach the schema registry at {}: {}", self.name(), error.why);
            if error.is_too_large { Error::TooLarge(message) } else { Error::Unreachable(message) }
        })
    }

    /// A body in another form is not quoted: a proxy's error page may repeat the request's headers.
    fn refusal(&self, response: &Response) -> Error {
        #[derive(Deserialize)]
        struct Refusal {
            error_code: u32,
            message: String,
        }
        let status = response.status();
        let (code, message) = match serde_json::from_slice(response.body()) {
            _ if status.is_redirection() => return self.unexpected(&format!("HTTP {status}, which is not followed")),
            Ok(Refusal { error_code, message }) => (error_code, excerpt(&message)),
            Err(_) if matches!(status.as_u16(), 401 | 403) => (status.as_u16().into(), status.to_string()),
            Err(_) => return self.unexpected(&format!("HTTP {status}")),
        };
        let message = match code {
            404 => format!("{message}; check the URL {}", self.name()),
            _ if status == 401 => format!("{message}; check basic.auth.user.info or bearer.auth.token"),
            _ => message,
        };
        Error::Refused { status: status.as_u16(), code, message }
    }

    fn text_at(&self, object: &Value, pointer: &str) -> Result<String, Error> {
        let text = object.pointer(pointer).and_then(Value::as_str);
        text.map(str::to_owned).ok_or_else(|| self.unexpected(&format!("a response without {pointer}")))
    }

    fn unexpected(&self, what: &str) -> Error {
        Error::Unreachable(format!("{} returned {what}: check that it is the URL of a schema registry", self.name()))
    }
}

/// Servers and proxies resolve `.` and `..`, and an empty segment would name another resource.
fn segment(subject: &str) -> Result<String, Error> {
    match subject {
        "" | "." | ".." => Err(Error::Invalid(format!("`{subject}` is not a valid subject"))),
        _ => Ok(percent_encoded(subject)),
    }
}

/// For a subject in a URL.
#[must_use]
pub fn percent_encoded(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

fn scoped(root: &str, subject: Option<&str>) -> Result<String, Error> {
    subject.map_or_else(|| Ok(root.to_owned()), |subject| Ok(format!("{root}/{}", segment(subject)?)))
}

fn subject_query(subject: Option<&str>) -> String {
    subject.map(|subject| format!("?subject={}", percent_encoded(subject))).unwrap_or_default()
}

fn flag(query: &str, is_set: bool) -> &str {
    if is_set { query } else { "" }
}

fn excerpt(message: &str) -> String {
    crate::text::shortened(message, MESSAGE_CHARS_MAX, "...")
}
