//! Parses the method, path and query of a request.

use super::error::*;
use crate::subject::{DEFAULT_CONTEXT, Subject};
use axum::http;
use percent_encoding::percent_decode_str;
use schema::frame::{SchemaId, Uuid, parse_uuid};
use serde::de::DeserializeOwned;
use vltava_client::Bytes;

/// A parsed value can take a hundred times the memory of its text.
const BODY_VALUES_MAX: usize = 5000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selector {
    Latest,
    Number(i32),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Route {
    Root,
    ClusterId,
    ServerVersion,
    Types,
    Schema(SchemaId),
    SchemaText(SchemaId),
    SubjectsOfId(i32),
    VersionsOfId(i32),
    IdsOfGuid(Uuid),
    Schemas,
    Subjects,
    Versions(Subject),
    Version(Subject, Selector),
    VersionText(Subject, Selector),
    VersionWithMetadata(Subject),
    ReferencedBy(Subject, Selector),
    LookUp(Subject),
    Check(Subject, Option<Selector>),
    Config(Subject),
    Mode(Subject),
    Contexts,
    Associations(String),
    Register(Subject),
    DeleteSubject(Subject),
    DeleteVersion(Subject, Selector),
    SetConfig(Subject),
    DeleteConfig(Subject),
    SetMode(Subject),
    DeleteMode(Subject),
    DeleteContext(Subject),
}

#[derive(Clone, Debug)]
pub struct Request {
    pub method: http::Method,
    pub path: String,
    pub route: Route,
    /// From a path that starts with `/contexts/NAME`.
    pub context: String,
    query: Vec<(String, String)>,
    body: Bytes,
}

/// They would change the result, so they cannot be ignored.
const UNSUPPORTED_PARAMETERS: [&str; 5] = ["findTags", "ruleType", "referenceFormat", "aliases", "lifecycle"];

impl Request {
    pub fn parse(request: http::Request<Bytes>) -> Result<Request, ApiError> {
        let (head, body) = request.into_parts();
        let decode = |segment| percent_decode_str(segment).decode_utf8();
        let segments = head.uri.path().split('/').filter(|segment| !segment.is_empty()).map(decode);
        let segments: Vec<_> =
            segments.collect::<Result<_, _>>().map_err(|_| ApiError::new(400, "the path is not UTF-8"))?;
        let segments = Vec::from_iter(segments.iter().map(|segment| &**segment));
        let (context, segments) = match &segments[..] {
            ["contexts", name, rest @ ..] if !rest.is_empty() => (context_name(name), rest),
            all => (DEFAULT_CONTEXT.to_owned(), all),
        };
        let route = route(head.method.as_str(), segments, &context)?;
        let query =
            Vec::from_iter(form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()).into_owned());
        let request = Request { method: head.method, path: head.uri.path().to_owned(), route, context, query, body };
        let is_given = |name: &&str| request.text(name).is_some_and(|value| !value.eq_ignore_ascii_case("false"));
        match UNSUPPORTED_PARAMETERS.into_iter().find(is_given) {
            Some(name) => Err(ApiError::unsupported(format!("the parameter `{name}`"))),
            None => Ok(request),
        }
    }

    pub fn texts<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.query.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Some clients send a parameter without a value for none.
    pub fn text<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.texts(name).find(|value| !value.is_empty())
    }

    /// Python sends `True`.
    pub fn flag(&self, name: &str) -> bool {
        self.text(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The items that `offset` and `limit` select.
    pub fn page<I: Iterator>(&self, items: I) -> Result<impl Iterator<Item = I::Item> + use<I>, ApiError> {
        let number = |name: &str| match self.text(name).map(str::parse::<i64>) {
            Some(Err(_)) => Err(ApiError::new(400, format!("`{name}` must be an integer"))),
            parsed => Ok(parsed.and_then(|number| usize::try_from(number.ok()?).ok())),
        };
        let limit = number("limit")?.filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        Ok(items.skip(number("offset")?.unwrap_or(0)).take(limit))
    }

    pub fn body<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        let body = self.body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&self.body);
        if count_values(body) > BODY_VALUES_MAX {
            return Err(ApiError::new(TOO_LARGE, format!("A request has at most {BODY_VALUES_MAX} JSON values")));
        }
        serde_json::from_slice(body).map_err(|error| {
            let code = if error.is_data() { INVALID_REQUEST } else { 400 };
            ApiError::new(code, format!("the request's body is invalid: {error}"))
        })
    }
}

/// An upper bound that takes no memory: the first value of a container, and each one after a comma.
fn count_values(json: &[u8]) -> usize {
    let (mut bytes, mut count, mut is_in_string) = (json.iter(), 0, false);
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'"' => is_in_string = !is_in_string,
            b'[' | b'{' | b',' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

impl Route {
    /// The id whose schema is requested. That never changes, so any snapshot that has it will do.
    pub fn schema_id(&self) -> Option<SchemaId> {
        if let Route::Schema(id) | Route::SchemaText(id) = self { Some(*id) } else { None }
    }
}

/// `name`, `.name` and `:.name:` are the same context.
fn context_name(text: &str) -> String {
    let name = text.trim_matches(':');
    format!(".{}", name.strip_prefix('.').unwrap_or(name))
}

fn route(method: &str, path: &[&str], context: &str) -> Result<Route, ApiError> {
    let subject = |name: &str| Subject::within(context, name);
    let no_schema = |id: &str| ApiError::new(SCHEMA_NOT_FOUND, format!("Schema {id} not found"));
    let id = |text: &str| text.parse::<i32>().map_err(|_| no_schema(text));
    let guid = |text: &str| parse_uuid(text).ok_or_else(|| no_schema(text));
    let scope = |rest: &[&str]| subject(rest.first().unwrap_or(&""));
    Ok(match (if method == "HEAD" { "GET" } else { method }, path) {
        ("GET" | "POST", []) => Route::Root,
        ("GET", ["v1", "metadata", "id"]) => Route::ClusterId,
        ("GET", ["v1", "metadata", "version"]) => Route::ServerVersion,
        ("GET", ["schemas"]) => Route::Schemas,
        ("GET", ["schemas", "types"]) => Route::Types,
        ("GET", ["schemas", "ids", number]) => Route::Schema(SchemaId::Id(id(number)?)),
        ("GET", ["schemas", "ids", number, "schema"]) => Route::SchemaText(SchemaId::Id(id(number)?)),
        ("GET", ["schemas", "ids", number, "subjects"]) => Route::SubjectsOfId(id(number)?),
        ("GET", ["schemas", "ids", number, "versions"]) => Route::VersionsOfId(id(number)?),
        ("GET", ["schemas", "guids", text]) => Route::Schema(SchemaId::Guid(guid(text)?)),
        ("GET", ["schemas", "guids", text, "ids"]) => Route::IdsOfGuid(guid(text)?),
        ("GET", ["subjects"]) => Route::Subjects,
        ("POST", ["subjects", name]) => Route::LookUp(subject(name)),
        ("DELETE", ["subjects", name]) => Route::DeleteSubject(subject(name)),
        ("GET", ["subjects", name, "metadata"]) => Route::VersionWithMetadata(subject(name)),
        ("GET", ["subjects", name, "versions"]) => Route::Versions(subject(name)),
        ("POST", ["subjects", name, "versions"]) => Route::Register(subject(name)),
        ("GET", ["subjects", name, "versions", version]) => Route::Version(subject(name), selector(version)?),
        ("DELETE", ["subjects", name, "versions", version]) => Route::DeleteVersion(subject(name), selector(version)?),
        ("GET", ["subjects", name, "versions", version, "schema"]) => {
            Route::VersionText(subject(name), selector(version)?)
        }
        ("GET", ["subjects", name, "versions", version, "referencedby"]) => {
            Route::ReferencedBy(subject(name), selector(version)?)
        }
        ("POST", ["subjects", _, "versions", _, "tags"]) => {
            return Err(ApiError::unsupported("changing a schema's tags"));
        }
        ("POST", ["compatibility", "subjects", name, "versions"]) => Route::Check(subject(name), None),
        ("POST", ["compatibility", "subjects", name, "versions", version]) => {
            Route::Check(subject(name), Some(selector(version)?))
        }
        ("GET", ["config", rest @ ..]) if rest.len() < 2 => Route::Config(scope(rest)),
        ("PUT", ["config", rest @ ..]) if rest.len() < 2 => Route::SetConfig(scope(rest)),
        ("DELETE", ["config", rest @ ..]) if rest.len() < 2 => Route::DeleteConfig(scope(rest)),
        ("GET", ["mode", rest @ ..]) if rest.len() < 2 => Route::Mode(scope(rest)),
        ("PUT", ["mode", rest @ ..]) if rest.len() < 2 => Route::SetMode(scope(rest)),
        ("DELETE", ["mode", rest @ ..]) if rest.len() < 2 => Route::DeleteMode(scope(rest)),
        ("GET", ["contexts"]) => Route::Contexts,
        ("DELETE", ["contexts", name]) => Route::DeleteContext(Subject::within(&context_name(name), "")),
        ("GET", ["associations", "resources", _, topic]) => Route::Associations((*topic).to_owned()),
        (_, [feature @ ("associations" | "dek-registry" | "exporters" | "catalog"), ..]) => {
            return Err(ApiError::new(NOT_FOUND, format!("{method} /{feature} is not supported")));
        }
        ("GET" | "POST" | "PUT" | "DELETE", _) => return Err(ApiError::new(NOT_FOUND, "HTTP 404 Not Found")),
        _ => return Err(ApiError::new(405, "HTTP 405 Method Not Allowed")),
    })
}

fn selector(text: &str) -> Result<Selector, ApiError> {
    match text.trim().parse() {
        Ok(number @ 1..) => Ok(Selector::Number(number)),
        Ok(-1) => Ok(Selector::Latest),
        _ if text.trim().eq_ignore_ascii_case("latest") => Ok(Selector::Latest),
        _ => Err(ApiError::new(
            INVALID_VERSION,
            format!("'{text}' is not a version: use a positive integer or `latest`"),
        )),
    }
}
