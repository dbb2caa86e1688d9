//! A broker with the listener TEST under test, and the plaintext listener ADMIN through which it is reconfigured.

use crate::tls::authority::{Authority, Kind};
use crate::tls::enforcement::exchange;
use crate::tls::{Broker, TIMEOUT_MAX};
use base64ct::{Base64UrlUnpadded, Encoding};
use rcgen::{KeyPair, PublicKeyData};
use serde_json::json;
use server::Server;
use server::config::{Config, Options};
use std::cell::{Cell, OnceCell};
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

pub const SET: u8 = 0;
pub const DELETE: u8 = 1;

const COMMON: &str = "listeners=ADMIN://127.0.0.1:0,TEST://127.0.0.1:0
    listener.security.protocol.map=ADMIN:PLAINTEXT,TEST:PLAINTEXT
    vltava.http.listen=127.0.0.1:0
    vltava.audit.log=@/audit.json";

pub struct Node {
    pub broker: Broker,
    /// Signs OAuth tokens.
    pub token_key: KeyPair,
    settings: String,
    /// Stays open, so that a limit under test cannot lock the test out.
    admin: OnceCell<TcpStream>,
    last_id: Cell<i32>,
}

impl Node {
    pub fn start(settings: &str) -> Result<Node, String> {
        Node::launch(Authority::new(), settings, Options::default())
    }

    /// Another broker with the same settings and CA, and its id.
    pub fn join(&self, extra: &str) -> (Node, i32) {
        let id = self.last_id.get() + 1;
        self.last_id.set(id);
        let join = self.broker.server().peer().map(|address| address.to_string());
        let options = Options { node_id: Some(id), join, ..Options::default() };
        let settings = format!("{}\n{extra}", self.settings);
        (Node::launch(self.broker.authority.beside(), &settings, options).expect("it joins"), id)
    }

    fn launch(authority: Authority, settings: &str, options: Options) -> Result<Node, String> {
        let (broker, token_key) =
            (Broker { server: None, authority }, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"));
        let mut node =
            Node { broker, token_key, settings: settings.to_owned(), admin: OnceCell::new(), last_id: Cell::new(1) };
        node.write_files();
        let inter_broker = if settings.contains("security.inter.") { "" } else { "inter.broker.listener.name=ADMIN" };
        let pairs = node.expand(&[COMMON, inter_broker, settings].join("\n"));
        node.write(
            "server.properties",
            pairs.iter().flat_map(|(name, value)| [name, "=", value, "\n"]).collect::<String>(),
        );
        let (config, data_dir) = (Some(node.path("server.properties").into()), Some(node.path("data").into()));
        let mut config = Config::read(&Options { config, data_dir, ..options }, &[]).map_err(|all| all.join("; "))?;
        // Kafka ignores per-address limits of a listener too, so those are only a warning.
        if let Some(note) = config.notes.iter().find(|note| note.contains("set max.connections.per.ip")) {
            return Err(note.clone());
        }
        config.shards = Some(1);
        node.broker.server = Some(Server::start(config, None, || None)?);
        Ok(node)
    }

    fn write_files(&self) {
        let (authority, next) = (&self.broker.authority, Authority::new());
        authority.issue("broker", &Kind::default());
        authority.issue("expired", &Kind { has_expired: true, ..Kind::default() });
        authority.issue("alice", &Kind { name: "alice", ..Kind::default() });
        authority.issue("elsewhere", &Kind { address: [127, 0, 0, 2], ..Kind::default() });
        next.issue("next", &Kind::default());
        for (from, to) in [("next.pem", "next.pem"), ("ca.pem", "next-ca.pem")] {
            std::fs::copy(next.path(from), self.path(to)).expect("it exists");
        }
        self.write("both-cas.pem", self.read("ca.pem") + &self.read("next-ca.pem"));
        for name in ["broker", "next"] {
            let pem = self.read(&format!("{name}.pem"));
            let (key, certificate) = pem.split_at(pem.find("-----BEGIN CERT").expect("it follows the key"));
            self.write(&format!("{name}.key"), key);
            self.write(&format!("{name}.crt"), certificate);
        }
        for (user, password) in [("alice", "a"), ("bob", "b")] {
            let module = "org.apache.kafka.common.security.plain.PlainLoginModule";
            self.write(
                &format!("{user}.conf"),
                format!("KafkaServer {{ {module} required user_{user}={password}; }};"),
            );
        }
        self.write("localhost.jks", include_bytes!("../stores/localhost.jks"));
        for (file, key) in [
            ("keys.json", &self.token_key),
            ("next-keys.json", &KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key")),
        ] {
            let [x, y] = [1, 33].map(|at| Base64UrlUnpadded::encode_string(&key.der_bytes()[at..at + 32]));
            self.write(file, json!({ "keys": [{ "kty": "EC", "crv": "P-256", "x": x, "y": y }] }).to_string());
        }
    }

    fn expand(&self, lines: &str) -> std::collections::BTreeMap<String, String> {
        let value = |text: &str| match text.strip_prefix('<') {
            Some(file) => self.read(file).replace('\n', " "),
            None if text == "@http" => serve_once(self.read("keys.json")),
            None => text.replace("@/", &self.path("")),
        };
        lines
            .lines()
            .filter_map(|line| line.trim().split_once('='))
            .map(|(name, text)| (name.to_owned(), value(text)))
            .collect()
    }

    pub fn path(&self, file: &str) -> String {
        self.broker.authority.path(file)
    }

    pub fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.path(file)).unwrap_or_default()
    }

    pub fn write(&self, file: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.path(file), content).expect("the directory is writable");
    }

    pub fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.broker.server().addresses()[1]).expect("TEST listens");
        stream.set_read_timeout(Some(TIMEOUT_MAX)).and_then(|()| stream.set_nodelay(true)).expect("it is open");
        stream
    }

    pub fn admin(&self, api: (u8, u8), body: &[u8]) -> Vec<u8> {
        exchange(&mut self.admin.get_or_init(|| self.broker.connect()), api, body).expect("ADMIN responds")
    }

    /// IncrementalAlterConfigs for one broker, or for all if `resource` is empty.
    pub fn alter(&self, resource: &str, lines: &str, operation: u8) -> Result<(), String> {
        let pairs = self.expand(lines);
        let count = u32::try_from(pairs.len()).expect("a few").to_be_bytes();
        let configs: Vec<u8> =
            pairs.iter().flat_map(|(name, value)| [string(name), vec![operation], string(value)].concat()).collect();
        let response = self.admin((44, 0), &[&[0, 0, 0, 1, 4][..], &string(resource), &count, &configs, &[0]].concat());
        if response[8..10] == [0, 0] { Ok(()) } else { Err(String::from_utf8_lossy(&response[12..]).into_owned()) }
    }
}

pub fn string(text: &str) -> Vec<u8> {
    [&u16::try_from(text.len()).expect("it is short").to_be_bytes(), text.as_bytes()].concat()
}

/// The URL of a server that responds to one request.
fn serve_once(body: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}/", listener.local_addr().expect("it is bound"));
    std::thread::spawn(move || {
        let (mut stream, _) = listener.accept()?;
        let _end_of_head = BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
        write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len())
    });
    url
}
