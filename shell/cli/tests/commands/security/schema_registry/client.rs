//! A minimal HTTP client of the registry, with TLS and keep-alive.

use crate::security::node::{Node, TIMEOUT};
use base64ct::{Base64, Encoding};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;

#[derive(Clone)]
pub struct Client {
    pub address: String,
    headers: Vec<(String, String)>,
    tls: Option<Arc<rustls::ClientConfig>>,
    source: Ipv4Addr,
}

pub struct Connection {
    client: Client,
    stream: BufReader<Box<dyn Stream>>,
}

trait Stream: Read + Write {}

impl<S: Read + Write> Stream for S {}

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub head: String,
    pub body: Value,
}

impl Client {
    pub fn at(address: &str) -> Client {
        let client =
            Client { address: address.to_owned(), headers: Vec::new(), tls: None, source: Ipv4Addr::LOCALHOST };
        client.with("host", address).with("content-type", "application/vnd.schemaregistry.v1+json")
    }

    pub fn of(node: &Node) -> Client {
        Client::at(super::printed(node).split_once("://").expect("a URL").1)
    }

    /// Replaces a header. An empty value removes it.
    pub fn with(&self, name: &str, value: &str) -> Client {
        let mut client = self.clone();
        client.headers.retain(|(known, _)| known != name);
        client.headers.extend((!value.is_empty()).then(|| (name.to_owned(), value.to_owned())));
        client
    }

    pub fn as_user(&self, user: &str, password: &str) -> Client {
        self.with("authorization", &format!("Basic {}", Base64::encode_string(format!("{user}:{password}").as_bytes())))
    }

    pub fn connecting_from(&self, source: Ipv4Addr) -> Client {
        Client { source, ..self.clone() }
    }

    /// Both are PEM. `identity` has a key and its certificate.
    pub fn with_tls(&self, authority: &str, identity: Option<&str>) -> Client {
        let certificate = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate");
        let mut roots = rustls::RootCertStore::empty();
        roots.add(certificate(authority)).expect("a CA");
        #[expect(deprecated, reason = "the provider of `Options::provider`")]
        let builder = rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder.with_safe_default_protocol_versions().expect("defaults").with_root_certificates(roots);
        let config = match identity {
            Some(pem) => {
                let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).expect("a key");
                builder.with_client_auth_cert(vec![certificate(pem)], key).expect("they match")
            }
            None => builder.with_no_client_auth(),
        };
        Client { tls: Some(Arc::new(config)), ..self.clone() }
    }

    pub fn connect(&self) -> Connection {
        let socket = self.open_socket().expect("the registry listens");
        let stream: Box<dyn Stream> = match &self.tls {
            None => Box::new(socket),
            Some(tls) => {
                let session =
                    rustls::ClientConnection::new(tls.clone(), std::net::IpAddr::from(Ipv4Addr::LOCALHOST).into());
                Box::new(rustls::StreamOwned::new(session.expect("a valid configuration"), socket))
            }
        };
        Connection { client: self.clone(), stream: BufReader::new(stream) }
    }

    /// The standard library cannot bind a socket before connecting it.
    fn open_socket(&self) -> io::Result<TcpStream> {
        let socket = tokio::net::TcpSocket::new_v4()?;
        socket.bind((self.source, 0).into())?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        let stream = runtime.block_on(socket.connect(self.address.parse().expect("an address")))?.into_std()?;
        stream.set_nonblocking(false)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(stream)
    }

    /// `request` is a method and a path.
    #[track_caller]
    pub fn send(&self, request: &str, body: &str) -> Response {
        self.connect().send(request, body).expect("a response")
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Response {
        self.send(&format!("GET {path}"), "")
    }

    /// Registers the Avro schema of a primitive type.
    #[track_caller]
    pub fn register(&self, subject: &str, primitive: &str) -> Response {
        let body = json!({ "schema": json!(primitive).to_string() });
        self.send(&format!("POST /subjects/{subject}/versions"), &body.to_string())
    }
}

impl Connection {
    pub fn send(&mut self, request: &str, body: &str) -> io::Result<Response> {
        self.write(request, &format!("content-length: {}\r\n\r\n{body}", body.len()))?;
        self.read()
    }

    /// `rest` follows the client's headers.
    pub fn write(&mut self, request: &str, rest: &str) -> io::Result<()> {
        let headers: String = self.client.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        self.stream.get_mut().write_all(format!("{request} HTTP/1.1\r\n{headers}{rest}").as_bytes())
    }

    pub fn read(&mut self) -> io::Result<Response> {
        let mut head = String::new();
        while self.stream.read_line(&mut head)? > 2 {}
        let status =
            head.split(' ').nth(1).and_then(|status| status.parse().ok()).ok_or(io::ErrorKind::UnexpectedEof)?;
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        self.stream.read_exact(&mut body)?;
        Ok(Response { status, head, body: serde_json::from_slice(&body).unwrap_or_default() })
    }

    /// Waits until the registry closes the connection.
    pub fn is_closed(&mut self) -> bool {
        self.read().is_err_and(|error| !matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut))
    }
}

impl Response {
    #[track_caller]
    pub fn ok(self) -> Value {
        assert_eq!(self.status, 200, "{}", self.body);
        self.body
    }

    #[track_caller]
    pub fn is_error(&self, status: u16, error_code: u32) {
        assert_eq!((self.status, &self.body["error_code"]), (status, &json!(error_code)), "{}", self.body);
    }
}
