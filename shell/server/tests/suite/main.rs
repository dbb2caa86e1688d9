//! Tests the server in this process, with real sockets and files.

mod disk;
mod hostile;
mod loopback;
mod settings;
mod starts;
mod tls;
