//! Executes a shard's outputs: socket operations, jobs, messages to other threads and logging.

use super::ShardDriver;
use crate::config;
use crate::network::peers::Destination;
use crate::observability::logging;
use crate::runtime::mailbox::Mailbox;
use broker::Output;
use broker::types::ShardId;
use std::rc::Rc;
use std::sync::Arc;

impl ShardDriver {
    pub(super) fn execute(&self, output: Output) {
        match output {
            Output::Send { connection, frame } => self.with(connection, |connection| {
                connection.push(frame);
                self.dirty.borrow_mut().push(Rc::clone(connection));
            }),
            Output::Close { connection, reason } => self.with(connection, |connection| connection.close(reason)),
            Output::Pause { connection } => self.with(connection, |connection| connection.set_paused(true)),
            Output::Resume { connection } => self.with(connection, |connection| connection.set_paused(false)),
            Output::Dial { link, host, port, side } => {
                if let Some(owner) = self.itself.upgrade() {
                    let tls = self.resources.doors.link_tls(side);
                    let kerberos = self.resources.doors.current().outward.link_kerberos.get(&side).cloned();
                    self.links.dial(link, Destination { host, port, tls, kerberos }, owner);
                }
            }
            Output::SendLink { link, frame } => self.links.send(link, frame),
            Output::Hangup { link } => self.links.hang_up(link),
            Output::Job { ticket, job } => self.jobs.borrow_mut().start(ticket, job, self.mailbox(self.me)),
            Output::ToShard { to, message } => self.post(self.me, to, message),
            Output::ZooKeeper { token, operation } => {
                if let Some(zookeeper) = &*self.zookeeper.borrow() {
                    // The receiver is gone only during shutdown.
                    let _ = zookeeper.requests.send((token, operation));
                }
            }
            Output::ZooKeeperSession { is_wanted: true } => {
                if let Some(zookeeper) = &*self.zookeeper.borrow() {
                    zookeeper.connect.notify_one();
                }
            }
            // Closing the request channel ends the session.
            Output::ZooKeeperSession { is_wanted: false } => drop(self.zookeeper.take()),
            Output::Log { level, text, about } => logging::log(level, &text, &about),
            Output::Audit(event) => self.resources.audit.note(&event),
            Output::Observed { ticket, mut observation } => {
                let busy = tokio::runtime::Handle::current().metrics().worker_total_busy_duration(0);
                observation.busy_us = u64::try_from(busy.as_micros()).unwrap_or(u64::MAX);
                if let Some(observer) = self.observers.borrow_mut().remove(&ticket.0) {
                    // The caller may have timed out.
                    let _ = observer.send(observation);
                }
            }
            // The background thread is gone only during shutdown.
            Output::Diagnose { ticket } => drop(self.resources.diagnose.send(ticket)),
            Output::QueryMirror { ticket, query, may_alter } => self.query_mirror(ticket, query, may_alter),
            Output::Configured { settings } => {
                let (connections, doors) = (Arc::clone(&self.resources.connections), Arc::clone(&self.resources.doors));
                doors.submit(broker::Settings::clone(&settings));
                tokio::task::spawn_blocking(move || {
                    if let Err(problem) = doors.apply() {
                        tracing::error!(
                            "cannot apply dynamic security settings, so their listeners refuse new connections: {problem}"
                        );
                    }
                    match config::limits(&settings) {
                        Ok(limits) => connections.set_limits(limits),
                        Err(problem) => tracing::error!("cannot update the connection limits: {problem}"),
                    }
                });
            }
            Output::Fatal { reason } => {
                tracing::error!("{reason}");
                self.fail();
            }
            Output::Stopped => self.stopped.notify_one(),
        }
    }

    pub(super) fn mailbox(&self, shard: ShardId) -> &Mailbox {
        &self.resources.shards[usize::from(shard.0)]
    }
}
