//! The real registry on a test's cluster, behind an HTTP server that records requests and can refuse or hold them.

use crate::harness::{TIMEOUT_MAX, topic, with_cluster};
use axum::extract::{Request, State};
use axum::http::header::AUTHORIZATION;
use axum::response::{IntoResponse, Response};
use registry::{Action, AuditEvent, Caller, Compatibility, LocalFuture, Node, Registry, Resource};
use std::sync::{Arc, Mutex};
use tokio::sync::watch;
use vltava_client::schema_registry::SchemaRegistry;
use vltava_client::serial::{Deserializer, Part, Serializer};
use vltava_client::*;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Up,
    /// Responds with this status, and a body that is not the registry's.
    Refusing(u16),
    /// Responds once the mode changes.
    Holding,
    /// Requires this Authorization header.
    Requiring(&'static str),
}

#[derive(Clone)]
pub struct Fixture {
    pub bootstrap: String,
    pub url: String,
    registry: Registry,
    mode: watch::Sender<Mode>,
    requests: Arc<Mutex<Vec<String>>>,
}

pub fn with_registry<F: Future<Output = Result<(), Error>>>(test: impl FnOnce(Fixture) -> F) {
    with_cluster(async |bootstrap| {
        let (node, topic) = (Arc::new(Host(bootstrap.clone())), format!("{}-schemas", topic()));
        let registry = Registry::new(registry::Options { topic, default_compatibility: Compatibility::Backward, node });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let url = format!("http://{}", listener.local_addr().expect("it is bound"));
        let fixture =
            Fixture { bootstrap, url, registry, mode: watch::Sender::new(Mode::Up), requests: Arc::default() };
        tokio::spawn(axum::serve(listener, fixture.router()).into_future());
        tokio::time::timeout(4 * TIMEOUT_MAX, test(fixture)).await.expect("the test ends")
    });
}

impl Fixture {
    /// `options` are words of the form `NAME=VALUE`.
    pub fn connect(&self, options: &str) -> Result<SchemaRegistry, Error> {
        let options = options.split_whitespace().map(|word| word.split_once('=').expect("NAME=VALUE"));
        SchemaRegistry::from_map([("schema.registry.url", &*self.url)].into_iter().chain(options))
    }

    pub fn router(&self) -> axum::Router {
        axum::Router::new().fallback(respond).with_state(self.clone())
    }

    pub fn set(&self, mode: Mode) {
        self.mode.send_replace(mode);
    }

    /// How many requests have arrived whose `METHOD PATH` starts like this.
    pub fn count(&self, start: &str) -> usize {
        self.requests.lock().expect("no panic").iter().filter(|request| request.starts_with(start)).count()
    }

    /// Sends a request that must succeed past the HTTP server.
    pub async fn call(&self, method: &str, path: &str, body: &str) -> serde_json::Value {
        let request = Request::builder().method(method).uri(path).header("content-type", "application/json");
        let response =
            self.registry.call(request.body(body.to_owned().into()).expect("it is valid"), Arc::new(Anyone)).await;
        assert!(response.status().is_success(), "{response:?}");
        serde_json::from_slice(response.body()).expect("it is JSON")
    }
}

async fn respond(State(fixture): State<Fixture>, request: Request) -> Response {
    fixture.requests.lock().expect("no panic").push(format!("{} {}", request.method(), request.uri()));
    let mode =
        *fixture.mode.subscribe().wait_for(|mode| *mode != Mode::Holding).await.expect("the fixture has the sender");
    let status = match mode {
        Mode::Refusing(status) => Some(status),
        Mode::Requiring(expected) => {
            request.headers().get(AUTHORIZATION).is_none_or(|it| it != expected).then_some(401)
        }
        Mode::Up | Mode::Holding => None,
    };
    if let Some(status) = status {
        return axum::http::StatusCode::from_u16(status).expect("it is a status").into_response();
    }
    let (head, body) = request.into_parts();
    let body = axum::body::to_bytes(body, registry::BODY_BYTES_MAX).await.unwrap_or_default();
    fixture.registry.call(Request::from_parts(head, body), Arc::new(Anyone)).await.map(Into::into)
}

struct Host(String);

impl Node for Host {
    fn client_configs(&self) -> Result<Vec<AdminConfig>, Error> {
        Ok(vec![AdminConfig::from_map([("bootstrap.servers", &self.0)])?])
    }

    fn restored_at_ms(&self) -> LocalFuture<'_, Result<Option<i64>, String>> {
        Box::pin(async { Ok(None) })
    }
}

struct Anyone;

impl Caller for Anyone {
    fn is_allowed(&self, _: Action, _: Resource<'_>) -> bool {
        true
    }

    fn is_forbidden(&self, _: &str) -> bool {
        false
    }

    fn audit(&self, _: AuditEvent<'_>) {}
}

/// A record for the first partition of the test's topic.
pub async fn write<T>(serializer: &impl Serializer<T>, value: &T) -> Result<ProducerRecord, Error> {
    let mut record = ProducerRecord { topic: topic(), ..ProducerRecord::default() }.partition(0);
    serializer.serialize(&mut record, Part::Value, value).await.map(|()| record)
}

pub async fn read<T>(deserializer: &impl Deserializer<T>, record: &ProducerRecord) -> Result<T, Error> {
    let ProducerRecord { topic, key, value, headers, .. } = record.clone();
    let (timestamp, timestamp_type) = (Timestamp(0), TimestampType::CreateTime);
    let record = ConsumedRecord {
        offset: Offset(0),
        timestamp,
        timestamp_type,
        leader_epoch: LeaderEpoch(0),
        key,
        value,
        headers,
    };
    deserializer.deserialize(&topic, Part::Value, &record).await
}

#[track_caller]
pub fn assert_invalid<T: std::fmt::Debug>(result: Result<T, Error>, why: &str) {
    assert!(matches!(&result, Err(Error::Serialization(message)) if message.contains(why)), "{why}: {result:?}");
}

#[track_caller]
pub fn assert_registry_error<T: std::fmt::Debug>(result: Result<T, Error>, why: &str) {
    assert!(matches!(&result, Err(Error::SchemaRegistry(message)) if message.contains(why)), "{why}: {result:?}");
}
