//! Executes a running broker's ZooKeeper operations, and reports results, watches and session changes to its first
//! shard.

use super::chroot::{Session, close, connect};
use super::writes::{failure, write};
use crate::config::ZooKeeper;
use crate::runtime::mailbox::{Mail, Mailbox};
use broker::zookeeper_log::{Answer, Input, Node, Operation, session_of};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::spawn_local;
use tokio::time::sleep;
use zookeeper_client::{Client, Error, OneshotWatcher};

const RETRY: Duration = Duration::from_secs(1);

/// An operation, with the token that identifies its result.
pub type Request = (u64, Operation);

/// Executes requests until their channel closes, opening a new session whenever one expires.
pub async fn run(to: ZooKeeper, mut requests: mpsc::UnboundedReceiver<Request>, shard: Mailbox) {
    let notify = |input| shard.send(Mail::ZooKeeper(input)).is_ok();
    let mut has_warned = false;
    for session in 1.. {
        let client = match connect(&to).await {
            Ok(client) => client,
            Err(error) => {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(
                        "cannot connect to ZooKeeper at {to}, so the cluster metadata cannot change: {error}"
                    );
                }
                sleep(RETRY).await;
                continue;
            }
        };
        if std::mem::take(&mut has_warned) {
            tracing::info!("reconnected to ZooKeeper at {to}");
        }
        let mut state = client.state_watcher();
        if !notify(Input::Session(session)) {
            return;
        }
        loop {
            tokio::select! {
                request = requests.recv() => match request {
                    // The request belongs to an earlier session, and its result is no longer awaited.
                    Some((token, _)) if session_of(token) != session => {}
                    Some((token, operation)) => drop(spawn_local(execute(client.clone(), token, operation, shard.clone()))),
                    None => return close(client).await,
                },
                state = state.changed() => if state.is_terminated() {
                    break;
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
async fn execute(client: Session, token: u64, operation: Operation, shard: Mailbox) {
    // The shard may have stopped.
    let notify = |input| drop(shard.send(Mail::ZooKeeper(input)));
    let describe = |error: Error| failure(&error);
    let mut watcher = None;
    let result = match operation {
        Operation::Read { path } => match client.get_data(&path).await {
            Ok((data, stat)) => Ok(node(data, stat.version)),
            Err(Error::NoNode) => Ok(Answer::Node(None)),
            Err(error) => Err(describe(error)),
        },
        Operation::Watch { path } => watch(&client, &path).await.map_err(describe).map(|(response, found)| {
            watcher = Some(found);
            response
        }),
        Operation::List { path } => match client.list_children(&path).await {
            Err(Error::NoNode) => Ok(Answer::Names(Vec::new())),
            listed => listed.map(Answer::Names).map_err(describe),
        },
        Operation::Write(changes) => write(&client, &changes).await,
    };
    notify(Input::Done { token, result });
    drop(client);
    if let Some(watcher) = watcher {
        watcher.changed().await;
        notify(Input::Changed { token });
    }
}

fn node(data: Vec<u8>, version: i32) -> Answer {
    Answer::Node(Some(Node { data: data.into(), version }))
}

/// Reads a znode, which need not exist, and sets a watch on it.
async fn watch(client: &Client, path: &str) -> Result<(Answer, OneshotWatcher), Error> {
    loop {
        match client.get_and_watch_data(path).await {
            Ok((data, stat, watcher)) => return Ok((node(data, stat.version), watcher)),
            Err(Error::NoNode) => {}
            Err(error) => return Err(error),
        }
        // The znode may have been created in between.
        if let (None, watcher) = client.check_and_watch_stat(path).await? {
            return Ok((Answer::Node(None), watcher));
        }
    }
}
