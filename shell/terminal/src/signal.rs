//! Lets a command shut down cleanly on SIGINT or SIGTERM.

use tokio::signal::unix::{SignalKind, signal};

/// Waits for SIGINT or SIGTERM. From this call on, those signals no longer terminate the process.
pub fn stopped() -> impl Future<Output = ()> {
    let signals = (signal(SignalKind::interrupt()), signal(SignalKind::terminate()));
    async {
        match signals {
            (Ok(mut interrupt), Ok(mut terminate)) => {
                tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} }
            }
            // If the handlers cannot be installed, the signals still terminate the process.
            _ => std::future::pending().await,
        }
    }
}
