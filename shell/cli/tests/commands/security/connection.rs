//! A connection for requests that no client library would send.

use super::node::{Node, TIMEOUT};
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use types::codec::Reader;
use wire::{Body, Call, ResponseHeader};

pub struct Connection(pub TcpStream);

impl Connection {
    pub fn open(node: &Node) -> Connection {
        let stream = TcpStream::connect(&node.address).expect("the broker is running");
        stream
            .set_read_timeout(Some(TIMEOUT))
            .and_then(|()| stream.set_write_timeout(Some(TIMEOUT)))
            .expect("it is open");
        Connection(stream)
    }

    pub fn authenticated(node: &Node, user: &str) -> Connection {
        let mut connection = Connection::open(node);
        connection.call(1, &wire::SaslHandshakeRequest { mechanism: "PLAIN".into() });
        let response =
            connection.call(1, &message!(SaslAuthenticateRequest { auth_bytes: format!("\0{user}\0{user}").into() }));
        assert!(response.error_code.is_ok());
        connection
    }

    pub fn call<C: Call>(&mut self, version: i16, request: &C) -> C::Response {
        let mut reader = Reader::new(self.exchange(&frame(version, request)).expect("the broker responds").into());
        ResponseHeader::decode(&mut reader, C::KEY.response_header_version(version)).expect("a valid header");
        C::decode_response(&mut reader, version).expect("a valid response")
    }

    /// None if the broker closes the connection.
    pub fn exchange(&mut self, frame: &[u8]) -> Option<Vec<u8>> {
        let mut exchange = || -> io::Result<Vec<u8>> {
            self.0.write_all(frame)?;
            let mut length = [0; 4];
            self.0.read_exact(&mut length)?;
            let mut response = vec![0; u32::from_be_bytes(length) as usize];
            self.0.read_exact(&mut response).map(|()| response)
        };
        exchange()
            .inspect_err(|error| assert_ne!(error.kind(), ErrorKind::WouldBlock, "neither served nor refused"))
            .ok()
    }
}

pub fn frame(version: i16, request: &dyn Body) -> Vec<u8> {
    wire::encode_request(1, Some(&"test".into()), version, request).into()
}

/// Starts the group coordinator.
pub fn wait_for_groups(node: &Node) {
    let mut connection = Connection::authenticated(node, "root");
    super::node::wait("the coordinator", || {
        connection.call(1, &message!(FindCoordinatorRequest { key: "a".into() }));
        let response = connection.call(0, &message!(DescribeGroupsRequest { groups: vec!["a".into(), "b".into()] }));
        response.groups.iter().all(|group| group.error_code.is_ok())
    });
}
