//! The thread of one shard. The first one also accepts connections and handles shutdown signals.

use crate::network::listener::{Acceptor, Placement};
use crate::runtime::executor;
use crate::runtime::mailbox::Mail;
use crate::runtime::shard::{Resources, ShardDriver};
use broker::types::ShardId;
use std::net::TcpListener;
use std::sync::mpsc as threads;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

/// An event that a shard thread reports to the `Server`.
#[derive(Debug)]
pub(super) enum Event {
    /// A shutdown signal, by name.
    Signal(&'static str),
    Stopped,
    /// The thread exited after a panic or a fatal error. The process must not continue without it.
    Died(ShardId),
}

/// The listeners and signal handling, which only the first shard's thread has.
pub(super) struct Frontend {
    pub listeners: Vec<TcpListener>,
    /// A second socket of the first listener.
    pub ipv6_loopback: Option<TcpListener>,
    pub placement: Placement,
    pub signals: bool,
}

pub(super) struct ShardThread {
    pub me: ShardId,
    pub mail: mpsc::UnboundedReceiver<Mail>,
    pub resources: Resources,
    pub frontend: Option<Frontend>,
    pub events: threads::Sender<Event>,
}

impl ShardThread {
    pub fn run(self) {
        let mut guard = ExitGuard { me: self.me, events: self.events.clone(), clean: false };
        let borrows = self.resources.shared[usize::from(self.me.0)].borrows;
        match if borrows { executor::measured() } else { executor::new() } {
            Ok(runtime) => {
                guard.clean = runtime.block_on(self.serve());
                // Running jobs can be abandoned: the next start repeats their unfinished work.
                runtime.shutdown_background();
            }
            Err(error) => tracing::error!("cannot start the runtime of shard {}: {error}", guard.me),
        }
    }

    /// Returns false if the shard failed.
    async fn serve(self) -> bool {
        let driver = ShardDriver::new(self.me, self.resources);
        if let Some(frontend) = self.frontend {
            let acceptor = Acceptor::new(driver.clone(), frontend.placement);
            let addresses = Vec::from_iter(frontend.listeners.iter().map(|listener| listener.local_addr().ok()));
            let second = frontend.ipv6_loopback.map(|listener| (0, listener));
            for (at, listener) in frontend.listeners.into_iter().enumerate().chain(second) {
                tokio::task::spawn_local(acceptor.clone().run(listener, at, addresses[at]));
            }
            if frontend.signals {
                tokio::task::spawn_local(watch_signals(self.events));
            }
        }
        driver.run(self.mail).await
    }
}

/// Reports how a thread exited, even during a panic.
struct ExitGuard {
    me: ShardId,
    events: threads::Sender<Event>,
    clean: bool,
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        // The receiver is gone only if the process is exiting anyway.
        let _ = self.events.send(if self.clean { Event::Stopped } else { Event::Died(self.me) });
    }
}

async fn watch_signals(events: threads::Sender<Event>) {
    let both = signal(SignalKind::terminate()).and_then(|term| Ok((term, signal(SignalKind::interrupt())?)));
    let (mut terminate, mut interrupt) = match both {
        Ok(both) => both,
        Err(error) => return tracing::error!("cannot install signal handlers: {error}"),
    };
    let name = tokio::select! {
        _ = terminate.recv() => "SIGTERM",
        _ = interrupt.recv() => "SIGINT",
    };
    let _ = events.send(Event::Signal(name));
}
