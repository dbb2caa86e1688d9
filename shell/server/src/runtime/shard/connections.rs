//! Reports inbound connections to the shard: their opening after any TLS handshake, their requests and their closing.

use super::ShardDriver;
use crate::network::connection::Connection;
use crate::network::frame_reader::End;
use crate::network::listener::AcceptedConnection;
use crate::security::tls::{self, Established};
use broker::types::memory::Pool;
use broker::{ConnId, ConnectionSecurity, Input};
use bytes::Bytes;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

impl ShardDriver {
    /// Starts serving a connection, after the handshake on a TLS listener.
    pub fn open(self: &Rc<ShardDriver>, arrival: AcceptedConnection, stream: tokio::net::TcpStream) {
        match arrival.door.tls.clone() {
            None => self.admit(arrival, stream, None),
            Some(server) => drop(tokio::task::spawn_local(Rc::clone(self).handshake(arrival, stream, server))),
        }
    }

    async fn handshake(
        self: Rc<ShardDriver>,
        arrival: AcceptedConnection,
        stream: tokio::net::TcpStream,
        server: Arc<tls::Server>,
    ) {
        match self.handshakes.accept_tls(arrival.id, &server, &stream, arrival.door.is_ajar).await {
            Ok(established) => self.admit(arrival, stream, established),
            Err(Some(reason)) => {
                if let Some(event) = self.core().shard.failed_handshake(arrival.peer.ip(), &reason) {
                    self.resources.audit.note(&event);
                }
                self.log_limiter.borrow_mut().closed(Instant::now(), arrival.peer, &reason);
            }
            Err(None) => {}
        }
    }

    fn admit(
        self: &Rc<ShardDriver>,
        arrival: AcceptedConnection,
        stream: tokio::net::TcpStream,
        established: Option<Established>,
    ) {
        let AcceptedConnection { id, peer, local, permit, door } = arrival;
        let uses_tls = established.is_some();
        let certified = established.as_ref().and_then(|established| established.certified.clone());
        let connections = self.connections.borrow().len() * self.resources.shards.len().saturating_sub(1).max(1);
        let connection = Connection::new(id, peer, stream, established, permit, &self.resources.memory, connections);
        self.connections.borrow_mut().insert(connection.id, Rc::clone(&connection));
        let is_stranger = door.tls.is_some() && !uses_tls;
        let gate = door.gate.filter(|_| !is_stranger);
        let entrance = ConnectionSecurity { certified, gate, is_stranger, policy: door.policy };
        self.input(Input::Opened { connection: id, peer, local, entrance });
        self.flush();
        if self.resources.memory.exceeds(Pool::Connections, 4) {
            self.note_short(Pool::Connections);
        }
        tokio::task::spawn_local(connection.run(Rc::clone(self)));
    }

    pub fn unauthenticated_bytes_max(&self, connection: ConnId) -> Option<usize> {
        self.core().shard.unauthenticated_bytes_max(connection)
    }

    pub fn is_from_node(&self, connection: ConnId) -> bool {
        self.unauthenticated_bytes_max(connection).is_none() && self.core().shard.is_from_node(connection)
    }

    pub fn count_incomplete_request(&self, connection: ConnId, start: &[u8], new_bytes: usize) {
        self.core().shard.count_incomplete_request(connection, start, new_bytes);
    }

    pub fn received(&self, connection: ConnId, frame: Bytes) {
        self.input(Input::Received { connection, frame });
    }

    /// Called when a connection's task ends.
    pub fn ended(&self, connection: &Rc<Connection>, end: End) {
        self.connections.borrow_mut().remove(&connection.id);
        if let End(Some(reason)) = end {
            self.log_limiter.borrow_mut().closed(Instant::now(), connection.peer, &reason);
        }
        self.input(Input::Closed { connection: connection.id });
        self.flush();
    }
}
