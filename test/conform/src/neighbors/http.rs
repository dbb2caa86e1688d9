//! Minimal HTTP requests, and the monitoring that runs beside every load: Prometheus and an open console page.

use super::cluster::Node;
use crate::drills::Outcome;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const REQUEST_MAX: Duration = Duration::from_secs(10);
const CONSOLE_PATHS: [&str; 4] = ["/api/v1/overview", "/api/v1/charts", "/api/v1/topics", "/api/v1/groups"];

/// Returns the status and the body. It is a POST if there is a body.
pub async fn request(address: SocketAddr, path: &str, json: Option<&str>) -> Outcome<(u16, String)> {
    let (method, body) = json.map_or(("GET", ""), |body| ("POST", body));
    // With HTTP/1.0, the response is not chunked and ends with the connection.
    let text = format!(
        "{method} {path} HTTP/1.0\r\nhost: {address}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    let exchange = async {
        let (mut stream, mut response) = (TcpStream::connect(address).await?, String::new());
        stream.write_all(text.as_bytes()).await?;
        stream.read_to_string(&mut response).await.map(|_| response)
    };
    let response = timeout(REQUEST_MAX, exchange).await??;
    let (head, body) = response.split_once("\r\n\r\n").ok_or("the response has no head")?;
    Ok((head.split(' ').nth(1).ok_or("the response has no status")?.parse()?, body.to_owned()))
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
