//! Reports a node's startup to systemd, for units with `Type=notify`.

use server::Server;
use std::ffi::OsStr;
use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

const SOCKET: &str = "NOTIFY_SOCKET";
const QUORUM_WAIT: Duration = Duration::from_secs(15);

/// Startup ends when the node is ready. It also ends if there is no controller for a while: the first voter cannot become ready
/// before the second runs, and whoever starts them one by one would wait forever.
///
/// Returns the function to call when the node is ready.
pub fn report_startup(server: &Server) -> impl FnOnce() + use<> {
    let (view, (ready, is_ready)) = (server.view(), tokio::sync::oneshot::channel());
    if let Some(socket) = std::env::var_os(SOCKET) {
        server.spawn(async move {
            let waiting = async {
                loop {
                    tokio::time::sleep(QUORUM_WAIT).await;
                    if view.health_issues().await.iter().any(|issue| issue.kind == "no_controller") {
                        notify(&socket, "READY=1\nSTATUS=not ready: waiting for a majority of the voters");
                    }
                }
            };
            tokio::select! {
                Ok(()) = is_ready => notify(&socket, "READY=1\nSTATUS=started"),
                () = waiting => {}
            }
        });
    }
    move || {
        // Without systemd, nothing listens.
        let _ = ready.send(());
    }
}

/// Ends the startup of an empty node that waits for the other voters, for the same reason.
pub fn report_waiting() {
    if let Some(socket) = std::env::var_os(SOCKET) {
        notify(&socket, "READY=1\nSTATUS=not ready: waiting for all voters of a new cluster");
    }
}

fn notify(socket: &OsStr, message: &str) {
    let sent = address(socket).and_then(|address| UnixDatagram::unbound()?.send_to_addr(message.as_bytes(), &address));
    if let Err(error) = sent {
        tracing::warn!("cannot notify systemd at {} ({SOCKET}): {error}", socket.display());
    }
}

fn address(socket: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = socket.as_encoded_bytes().strip_prefix(b"@") {
        return <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name);
    }
    SocketAddr::from_pathname(socket)
}
