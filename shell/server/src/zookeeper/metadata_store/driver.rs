//! Executes a running broker's ZooKeeper operations, and reports results, watches and session changes to its first
//! shard.

use super::chroot::{Session, close, connect};
use super::writes::{failure, write};
use crate::config::ZooKeeper;
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::zookeeper::session::OpenError;
use broker::LatencyHistogram;
use broker::zookeeper_log::{Input, Node, Operation, Response, session_of};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::spawn_local;
use tokio::time::sleep;
use zookeeper_client::{Client, Error, OneshotWatcher, SessionState};

const RETRY: Duration = Duration::from_secs(1);

/// An operation, with the token that identifies its result.
pub type Request = (u64, Operation);

/// Totals over all sessions of this node.
#[derive(Clone, Debug, Default)]
pub struct SessionMetrics {
    pub connects: u64,
    pub disconnects: u64,
    pub expirations: u64,
    pub authentication_failures: u64,
    pub latency: LatencyHistogram,
}

/// Empty until the node wants a session.
#[derive(Clone, Debug, Default)]
pub struct SharedMetrics(Arc<Mutex<Option<SessionMetrics>>>);

impl SharedMetrics {
    pub fn get(&self) -> Option<SessionMetrics> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn update(&self, change: impl FnOnce(&mut SessionMetrics)) {
        change(self.0.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert_default());
    }

    fn note_state(&self, state: SessionState) {
        self.update(|metrics| match state {
            SessionState::SyncConnected => metrics.connects += 1,
            SessionState::Disconnected => metrics.disconnects += 1,
            SessionState::Expired => metrics.expirations += 1,
            SessionState::AuthFailed => metrics.authentication_failures += 1,
            SessionState::ConnectedReadOnly | SessionState::Closed => {}
        });
    }
}

/// Executes requests until their channel closes, opening a new session whenever one expires.
pub async fn run(
    to: ZooKeeper,
    mut requests: mpsc::UnboundedReceiver<Request>,
    shard: Mailbox,
    metrics: SharedMetrics,
) {
    let notify = |input| shard.send(Mail::ZooKeeper(input)).is_ok();
    let mut has_warned = false;
    for session in 1.. {
        let client = match connect(&to).await {
            Ok(client) => client,
            Err(error) => {
                let is_refused = matches!(error, OpenError::Client(Error::AuthFailed));
                metrics.update(|metrics| metrics.authentication_failures += u64::from(is_refused));
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(
                        "cannot connect to ZooKeeper at {to}, so the cluster metadata cannot change: {}",
                        error.explain(&to)
                    );
                }
                sleep(RETRY).await;
                continue;
            }
        };
        if std::mem::take(&mut has_warned) {
            tracing::info!("reconnected to ZooKeeper at {to}");
        }
        metrics.note_state(SessionState::SyncConnected);
        let mut state = client.state_watcher();
        if !notify(Input::Session(session)) {
            return;
        }
        loop {
            tokio::select! {
                request = requests.recv() => match request {
                    // The request belongs to an earlier session, and its result is no longer awaited.
                    Some((token, _)) if session_of(token) != session => {}
                    Some(request) => drop(spawn_local(execute(client.clone(), request, shard.clone(), metrics.clone()))),
                    None => return close(client).await,
                },
                state = state.changed() => {
                    metrics.note_state(state);
                    if state.is_terminated() {
                        break;
                    }
                },
            }
        }
        tracing::warn!("the session with ZooKeeper at {to} has ended; opening a new one");
        if !notify(Input::Expired) {
            return;
        }
    }
}

/// Executes one operation and sends the result to the shard.
async fn execute(client: Session, (token, operation): Request, shard: Mailbox, metrics: SharedMetrics) {
    // The shard may have stopped.
    let notify = |input| drop(shard.send(Mail::ZooKeeper(input)));
    let describe = |error: Error| failure(&error);
    let (mut watcher, start) = (None, Instant::now());
    let result = match operation {
        Operation::Read { path } => match client.get_data(&path).await {
            Ok((data, stat)) => Ok(node(data, stat.version)),
            Err(Error::NoNode) => Ok(Response::Node(None)),
            Err(error) => Err(describe(error)),
        },
        Operation::Watch { path } => watch(&client, &path).await.map_err(describe).map(|(response, found)| {
            watcher = Some(found);
            response
        }),
        Operation::List { path } => match client.list_children(&path).await {
            Err(Error::NoNode) => Ok(Response::Names(Vec::new())),
            listed => listed.map(Response::Names).map_err(describe),
        },
        Operation::Write(changes) => write(&client, &changes).await,
    };
    metrics.update(|metrics| metrics.latency.note(u64::try_from(start.elapsed().as_micros()).unwrap_or(0)));
    notify(Input::Done { token, result });
    drop(client);
    if let Some(watcher) = watcher {
        watcher.changed().await;
        notify(Input::Changed { token });
    }
}

fn node(data: Vec<u8>, version: i32) -> Response {
    Response::Node(Some(Node { data: data.into(), version }))
}

/// Reads a znode, which need not exist, and sets a watch on it.
async fn watch(client: &Client, path: &str) -> Result<(Response, OneshotWatcher), Error> {
    loop {
        match client.get_and_watch_data(path).await {
            Ok((data, stat, watcher)) => return Ok((node(data, stat.version), watcher)),
            Err(Error::NoNode) => {}
            Err(error) => return Err(error),
        }
        // The znode may have been created in between.
        if let (None, watcher) = client.check_and_watch_stat(path).await? {
            return Ok((Response::Node(None), watcher));
        }
    }
}
