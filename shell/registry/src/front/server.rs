//! Accepts the registry's connections, on a thread that starts with the first of them.

use super::Front;
use super::buffers::Buffers;
use super::connection::{self, Context, HANDSHAKE_MAX};
use super::slots::Slots;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::net::TcpListener;
use tokio::time::sleep;

/// The delay after an accept error, such as too many open files.
const RETRY: Duration = Duration::from_millis(100);

pub struct Endpoint {
    /// It must be non-blocking.
    pub listener: std::net::TcpListener,
    /// As configured.
    pub host_name: String,
    pub connections_max: usize,
    pub idle_max: Duration,
}

impl Front {
    /// Waits for the first connection, and then leaves the endpoint to a new thread that runs as long as the process.
    pub async fn serve(self, endpoint: Endpoint) {
        if let Err(error) = self.start_on_demand(endpoint).await {
            report(&error);
        }
    }

    async fn start_on_demand(self, endpoint: Endpoint) -> io::Result<()> {
        let Endpoint { listener, host_name, connections_max, idle_max } = endpoint;
        // Clients on other hosts use names that this node cannot know.
        let host_name = listener.local_addr()?.ip().is_loopback().then_some(host_name);
        let waiting = AsyncFd::with_interest(listener, Interest::READABLE)?;
        waiting.readable().await?.retain_ready();
        let listener = waiting.into_inner();
        let context = Context { front: self, host_name, idle_max, buffers: Buffers::new() };
        let run = move || -> io::Result<()> {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_io().enable_time().thread_name("registry-login").build()?;
            runtime.block_on(accept_all(listener, Arc::new(context), Slots::new(connections_max)))
        };
        let thread = std::thread::Builder::new().name("registry-http".to_owned());
        thread.spawn(move || run().unwrap_or_else(|error| report(&error))).map(drop)
    }
}

async fn accept_all(listener: std::net::TcpListener, context: Arc<Context>, slots: Arc<Slots>) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        let Ok((stream, peer)) = listener.accept().await else {
            sleep(RETRY).await;
            continue;
        };
        let slot = slots.take(HANDSHAKE_MAX.min(context.idle_max)).await;
        let descriptor = loop {
            if let Some(descriptor) = context.front.0.options.host.reserve_descriptor() {
                break descriptor;
            }
            slots.evict();
            sleep(RETRY).await;
        };
        let context = context.clone();
        tokio::spawn(async move {
            connection::serve(context, stream, peer.ip().to_canonical(), Arc::new(slot)).await;
            drop(descriptor);
        });
    }
}

fn report(error: &io::Error) {
    tracing::error!("the schema registry's HTTP server failed: {error}");
}
