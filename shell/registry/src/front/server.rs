//! Accepts the registry's connections, on a thread that starts with the first of them.

use super::Front;
use super::buffers::Buffers;
use super::connection::{self, Context, HANDSHAKE_MAX};
use super::guard::Hosts;
use super::slots::Slots;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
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
        self.serve_with_hosts(endpoint, Vec::new()).await;
    }

    /// As `serve`, with further names that browsers may use unless the address is loopback.
    pub async fn serve_with_hosts(self, endpoint: Endpoint, browser_hosts: Vec<String>) {
        if let Err(error) = self.start_on_demand(endpoint, browser_hosts).await {
            report(&error);
        }
    }

    async fn start_on_demand(self, endpoint: Endpoint, browser_hosts: Vec<String>) -> io::Result<()> {
        let Endpoint { listener, host_name, connections_max, idle_max } = endpoint;
        let hosts = match listener.local_addr()?.ip().is_loopback() {
            true => Hosts::Loopback(host_name),
            false => Hosts::OfBrowsers([browser_hosts, vec![host_name]].concat()),
        };
        let listener = TcpListener::from_std(listener)?;
        let (stream, peer) = accept(&listener).await;
        // Both sockets move to the new thread's runtime.
        let (listener, stream) = (listener.into_std()?, stream.into_std()?);
        let buffers = Buffers::new(self.0.registry.budget());
        let context = Context { front: self, hosts, idle_max, buffers };
        let run = move || -> io::Result<()> {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_io().enable_time().thread_name("registry-login").build()?;
            runtime.block_on(async {
                let (listener, first) = (TcpListener::from_std(listener)?, (TcpStream::from_std(stream)?, peer));
                serve_all(&listener, first, Arc::new(context), Slots::new(connections_max)).await;
                Ok(())
            })
        };
        let thread = std::thread::Builder::new().name("registry-http".to_owned());
        thread.spawn(move || run().unwrap_or_else(|error| report(&error))).map(drop)
    }
}

async fn serve_all(
    listener: &TcpListener,
    mut next: (TcpStream, SocketAddr),
    context: Arc<Context>,
    slots: Arc<Slots>,
) {
    loop {
        let (stream, peer) = next;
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
        next = accept(listener).await;
    }
}

async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok(accepted) => return accepted,
            Err(_) => sleep(RETRY).await,
        }
    }
}

fn report(error: &io::Error) {
    tracing::error!("the schema registry's HTTP server failed: {error}");
}
