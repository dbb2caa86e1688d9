//! What a service with its own port needs from the node, as the schema registry does: a socket, file descriptors, and the
//! node's identity as a client.

use super::listener::{self, SocketOptions};
use crate::config::{Address, Config, DynamicSecurity, Listener};
use crate::platform::descriptors::{self, Descriptor};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use vltava_client::{AdminConfig, Error};

/// A listening socket that is not open yet.
pub struct Socket {
    address: Address,
    options: SocketOptions,
}

impl Socket {
    #[must_use]
    pub fn new(config: &Config, address: Address) -> Socket {
        Socket {
            address,
            options: SocketOptions { receive_buffer_bytes: None, send_buffer_bytes: None, ..config.sockets },
        }
    }

    /// The listener is non-blocking.
    pub fn bind(&self) -> Result<TcpListener, String> {
        let bound = listener::bind(&self.address.host, self.address.port, self.options);
        bound.map_err(|error| format!("cannot listen on {}: {error}", self.address))
    }

    /// A second socket for a service that is on this port of 127.0.0.1 by default. `None` without IPv6.
    #[must_use]
    pub fn bind_ipv6_loopback(&self, port: u16) -> Option<TcpListener> {
        listener::bind_ipv6_loopback(port, self.options)
    }
}

/// Counts a connection against the open file limit until the result is dropped. `None` if the limit is reached.
#[must_use]
pub fn reserve_descriptor() -> Option<Box<dyn Send>> {
    descriptors::has_room().then(|| Box::new(Descriptor::by_connection()) as Box<dyn Send>)
}

/// The configuration of a client with this node's current inter-broker identity.
pub fn node_client(security: &DynamicSecurity) -> Result<AdminConfig, Error> {
    let current = security.current();
    AdminConfig::from_map(current.outward.inter_broker_client.iter().map(|(name, value)| (name, &value.0)))
}

/// Makes a client start at one of this node's listeners, given its bound and its advertised address.
pub fn bootstrap(config: &mut AdminConfig, listener: &Listener, bound: SocketAddr, advertised: Option<&Address>) {
    // The certificate is for the advertised host, and the client goes there after its first request anyway.
    let advertised = advertised.map(|address| (address.host.clone(), address.port)).filter(|(_, port)| *port != 0);
    let bootstrap = advertised.unwrap_or_else(|| (listener.bound(bound).host.to_string(), bound.port()));
    config.options.bootstrap = vec![bootstrap.clone()];
    // A port that a container publishes under another number is not reachable from within.
    if bootstrap.1 != bound.port() {
        let ip = if bound.ip().is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { bound.ip() };
        config.redirect(bootstrap, SocketAddr::new(ip, bound.port()));
    }
}
