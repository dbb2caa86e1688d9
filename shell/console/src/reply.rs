//! Builds responses: JSON documents, streams and downloads.

use crate::error::ApiError;
use axum::body::{Body, Bytes};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::Value;
use std::io;
use tokio::sync::mpsc;

/// The chunks that wait for a slow reader. The producer waits beyond that.
const CHUNKS_MAX: usize = 4;

pub enum Reply {
    Json(Value),
    Other(Response),
}

pub type Outcome = Result<Reply, ApiError>;

pub fn with_type(content_type: &'static str, body: impl Into<Body>) -> Response {
    let body: Body = body.into();
    ([(header::CONTENT_TYPE, content_type)], body).into_response()
}

pub fn json(status: StatusCode, value: &Value) -> Response {
    (status, with_type("application/json", format!("{value}\n"))).into_response()
}

/// Makes browsers save the response instead of displaying it.
pub fn attachment(response: Response) -> Response {
    ([(header::CONTENT_DISPOSITION, "attachment")], response).into_response()
}

/// The writing end of a streamed response.
pub struct Sink(mpsc::Sender<io::Result<Bytes>>);

pub fn stream(content_type: &'static str) -> (Sink, Response) {
    let (sender, mut receiver) = mpsc::channel::<io::Result<Bytes>>(CHUNKS_MAX);
    let chunks = futures_util::stream::poll_fn(move |context| receiver.poll_recv(context));
    (Sink(sender), with_type(content_type, Body::from_stream(chunks)))
}

impl Sink {
    /// If the reader has gone, `closed` completes and ends the stream's task.
    pub async fn bytes(&self, bytes: impl Into<Bytes>) {
        let _ = self.0.send(Ok(bytes.into())).await;
    }

    pub async fn event(&self, event: Value) {
        self.bytes(format!("{event}\n")).await;
    }

    /// Breaks the connection, so that the reader cannot take a partial download for a whole one.
    pub async fn abort(&self, why: String) {
        let _ = self.0.send(Err(io::Error::other(why))).await;
    }

    pub async fn closed(&self) {
        self.0.closed().await;
    }
}
