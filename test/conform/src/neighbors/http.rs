//! Minimal HTTP requests, and the monitoring that runs beside every load: Prometheus and an open console page.

use super::brokers::Node;
use crate::drills::Outcome;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper_util::rt::TokioIo;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use vltava_client::Bytes;

const REQUEST_MAX: Duration = Duration::from_secs(10);
const CONSOLE_PATHS: [&str; 4] = ["/api/v1/overview", "/api/v1/charts", "/api/v1/topics", "/api/v1/groups"];

/// Returns the status and the body. It is a POST if there is a body.
pub async fn request(address: SocketAddr, path: &str, json: Option<&str>) -> Outcome<(u16, String)> {
    timeout(REQUEST_MAX, request_without_timeout(address, path, json)).await?
}

/// A truncated body is an error, also if it is chunked.
pub async fn request_without_timeout(address: SocketAddr, path: &str, json: Option<&str>) -> Outcome<(u16, String)> {
    let head = if json.is_some() { Request::post(path) } else { Request::get(path) };
    let body = Full::new(Bytes::from(json.unwrap_or_default().to_owned()));
    let request = head.header(HOST, address.to_string()).header(CONTENT_TYPE, "application/json").body(body)?;
    let stream = TokioIo::new(TcpStream::connect(address).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await?;
    let exchange = async move {
        let (head, body) = sender.send_request(request).await?.into_parts();
        Ok((head.status.as_u16(), String::from_utf8(body.collect().await?.to_bytes().into())?))
    };
    // The connection ends when the sender is dropped.
    tokio::join!(connection, exchange).1
}

/// Scrapes every node and polls the console of `console` until it is dropped. `report` gets each failure.
pub fn monitor(
    nodes: &[Node],
    console: &Node,
    interval: Duration,
    report: impl Fn(String) + Clone + 'static,
) -> JoinSet<()> {
    let scrapes = nodes.iter().map(|node| (node.http, "/metrics"));
    let mut tasks = JoinSet::new();
    for (address, path) in scrapes.chain(CONSOLE_PATHS.map(|path| (console.http, path))) {
        let report = report.clone();
        tasks.spawn_local(async move {
            loop {
                match request(address, path, None).await {
                    Ok((200, _)) => {}
                    Ok((status, _)) => report(format!("{path} {status}")),
                    Err(_) => report(format!("{path} unanswered")),
                }
                sleep(interval).await;
            }
        });
    }
    tasks
}
