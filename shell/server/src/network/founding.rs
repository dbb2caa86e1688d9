//! Finds the cluster id of an empty node that has several voters, none of which belongs to a cluster so far.
//!
//! The node writes nothing meanwhile. It keeps requesting the id from the voters, with a client id that shows it to be empty.
//! The voter with the lowest id generates one when it has such requests from all others. It then starts, and they learn
//! the id from it. If a voter returns with data instead, all learn that one's id.
//!
//! These requests are not authenticated, and their senders may have changed since, so they decide only the id. Whether a
//! cluster is founded is decided by the first election, which needs every voter (`quorum::election`).

use crate::config::{Address, Config};
use crate::network::discovery;
use crate::network::early_connections::{self, Connection};
use crate::observability::http;
use crate::runtime::executor;
use broker::HealthIssue;
use broker::types::{NodeId, Text};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::rc::Rc;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};

const POLL: Duration = Duration::from_millis(200);
const CHECK: Duration = Duration::from_millis(20);
/// How long a request shows that its sender is empty.
const CONFIRMED_MAX: Duration = Duration::from_secs(5);
/// Nodes that start together have found each other by then.
const FIRST_REPORT: Duration = Duration::from_secs(2);
const REPORT_INTERVAL: Duration = Duration::from_secs(15);

/// When each other voter has last shown that it is empty.
type Confirmations = Rc<RefCell<BTreeMap<NodeId, Option<Instant>>>>;

/// Waits without a limit. `listeners` are in the order of `Config::listeners`, followed by the controller listener.
pub fn cluster_id(config: &Config, listeners: &[TcpListener]) -> Result<Text, String> {
    let (found, ids) = mpsc::channel(1);
    let last_errors = Arc::default();
    for voter in discovery::peers(config) {
        poll(config, voter, found.clone(), Arc::clone(&last_errors))?;
    }
    let http = http::bind(config)?;
    let wait = async {
        let others = config.voters.iter().map(|(id, _)| NodeId(*id)).filter(|id| *id != config.settings.node_id());
        let confirmations = Confirmations::new(RefCell::new(others.map(|id| (id, None)).collect()));
        let shared = Rc::clone(&confirmations);
        let (issue, issues) = watch::channel(health_issue(config, &unconfirmed(&confirmations)));
        if let Some(http) = http {
            tokio::task::spawn_local(http::serve_waiting(
                http,
                config.settings.node_id(),
                issues,
                config.startup_task.issue(),
            ));
        }
        // Clients are disconnected too, so that they try another node.
        early_connections::serve(config, listeners, 0, move |connection| confirm(connection, Rc::clone(&shared)))?;
        tokio::select! {
            id = agree(config, &confirmations, ids, &issue, &last_errors) => Ok(id),
            error = stop_signal() => Err(error),
        }
    };
    let agreed = executor::new().and_then(|runtime| runtime.block_on(wait));
    agreed.map_err(|error| format!("stopped waiting for the other voters: {error}"))
}

/// Why the last request to each address has failed.
type LastErrors = std::sync::Mutex<BTreeMap<String, String>>;

/// Requests the cluster id on a thread, until this or another voter has sent it.
fn poll(config: &Config, voter: Address, found: mpsc::Sender<Text>, errors: Arc<LastErrors>) -> Result<(), String> {
    let (client_id, security) = (broker::empty_node_client_id(config.settings.node_id()), config.join_security.clone());
    let run = move || {
        while !found.is_closed() {
            match discovery::cluster_id_for(&client_id, &voter, &security) {
                Ok(id) => return drop(found.try_send(id)),
                Err(why) => drop(errors.lock().map(|mut errors| errors.insert(voter.to_string(), why))),
            }
            thread::sleep(POLL);
        }
    };
    executor::spawn_thread("founding", run).map(drop)
}

async fn confirm(mut connection: Connection, confirmations: Confirmations) -> Option<()> {
    let node = broker::read_empty_node(connection.next_request().await?)?;
    *confirmations.borrow_mut().get_mut(&node)? = Some(Instant::now());
    Some(())
}

async fn agree(
    config: &Config,
    confirmations: &Confirmations,
    mut ids: mpsc::Receiver<Text>,
    issue: &watch::Sender<HealthIssue>,
    last_errors: &LastErrors,
) -> Text {
    let is_first = config.voters.iter().map(|(id, _)| NodeId(*id)).min() == Some(config.settings.node_id());
    let (begun, mut report_after) = (Instant::now(), FIRST_REPORT);
    loop {
        if let Ok(Some(id)) = tokio::time::timeout(CHECK, ids.recv()).await {
            return id;
        }
        let unconfirmed = unconfirmed(confirmations);
        if is_first && unconfirmed.is_empty() {
            tracing::info!("all voters are empty, so they create a new cluster");
            return broker::founding::new_cluster_id(&config.initial_voters(), crate::runtime::random_seed());
        }
        issue.send_replace(health_issue(config, &unconfirmed));
        if begun.elapsed() >= report_after {
            tracing::warn!("{}. Last errors: {}", issue.borrow().text, describe(config, &unconfirmed, last_errors));
            if report_after > FIRST_REPORT {
                (config.on_waiting)();
            }
            report_after += REPORT_INTERVAL;
        }
    }
}

fn unconfirmed(confirmations: &Confirmations) -> Vec<NodeId> {
    let is_confirmed = |at: &Option<Instant>| at.is_some_and(|at| at.elapsed() < CONFIRMED_MAX);
    confirmations.borrow().iter().filter(|(_, at)| !is_confirmed(at)).map(|(id, _)| *id).collect()
}

fn health_issue(config: &Config, unconfirmed: &[NodeId]) -> HealthIssue {
    let is_voter = config.voters.iter().any(|(id, _)| NodeId(*id) == config.settings.node_id());
    let text = match is_voter && !unconfirmed.is_empty() {
        true => broker::founding::waiting_text(unconfirmed),
        false => "this node's data directory is empty, and no voter has sent it a cluster id yet. All voters of a new \
                  cluster must be running, and able to reach each other"
            .to_owned(),
    };
    HealthIssue::hinders("no_controller", format!("no active controller: {text}"))
}

/// The errors of the voters that this node waits for.
fn describe(config: &Config, unconfirmed: &[NodeId], last_errors: &LastErrors) -> String {
    let errors = last_errors.lock().map(|errors| errors.clone()).unwrap_or_default();
    let awaited = config.voters.iter().filter(|(id, _)| unconfirmed.is_empty() || unconfirmed.contains(&NodeId(*id)));
    let errors = awaited.filter_map(|(id, at)| Some(format!("voter {id} at {at}: {}", errors.get(&at.to_string())?)));
    Vec::from_iter(errors).join("; ")
}

/// The first process of a container ignores the signals that it does not handle. Any other process is ended by them.
async fn stop_signal() -> io::Error {
    if std::process::id() != 1 {
        return std::future::pending().await;
    }
    match (signal(SignalKind::terminate()), signal(SignalKind::interrupt())) {
        (Ok(mut terminate), Ok(mut interrupt)) => tokio::select! {
            _ = terminate.recv() => io::Error::other("received SIGTERM"),
            _ = interrupt.recv() => io::Error::other("received SIGINT"),
        },
        (Err(error), _) | (_, Err(error)) => error,
    }
}
