//! A minimal HTTP client that keeps the console's cookie and token.

use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};

#[derive(Clone)]
pub struct Browser {
    pub address: String,
    /// Sent with every request.
    pub headers: Vec<(String, String)>,
    source: Option<Ipv4Addr>,
    version: &'static str,
}

/// The body of a response, without the framing of its chunks.
pub struct Body {
    stream: BufReader<TcpStream>,
    is_chunked: bool,
    left_in_chunk: usize,
}

pub struct Response {
    pub status: u16,
    /// With the names in lower case.
    pub head: String,
    pub body: String,
}

impl Browser {
    pub fn at(url: &str) -> Browser {
        let address = url.split('/').nth(2).expect("a URL").to_owned();
        let browser = Browser { address: address.clone(), headers: Vec::new(), source: None, version: "HTTP/1.1" };
        browser.with("host", &address).with("content-type", "application/json")
    }

    /// Replaces a header. An empty value removes it.
    pub fn with(&self, name: &str, value: &str) -> Browser {
        let mut browser = self.clone();
        browser.headers.retain(|(known, _)| known != name);
        browser.headers.extend((!value.is_empty()).then(|| (name.to_owned(), value.to_owned())));
        browser
    }

    pub fn connecting_from(&self, source: Ipv4Addr) -> Browser {
        Browser { source: Some(source), ..self.clone() }
    }

    /// As nginx does by default.
    pub fn using_http_1_0(&self) -> Browser {
        Browser { version: "HTTP/1.0", ..self.clone() }
    }

    fn connect(&self) -> std::io::Result<TcpStream> {
        let Some(source) = self.source else { return TcpStream::connect(&self.address) };
        // The standard library cannot bind a socket before connecting it.
        let socket = tokio::net::TcpSocket::new_v4()?;
        socket.bind((source, 0).into())?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        let stream = runtime.block_on(socket.connect(self.address.parse().expect("an address")))?.into_std()?;
        stream.set_nonblocking(false)?;
        Ok(stream)
    }

    /// Returns once the head has arrived.
    pub fn open(&self, method: &str, path: &str, body: &str) -> (Response, BufReader<Body>) {
        let mut stream = self.connect().expect("the console listens");
        stream.set_read_timeout(Some(crate::security::node::TIMEOUT)).expect("a valid timeout");
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/api/v1/{path}") };
        let headers: String = self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        // The server may refuse the request before it has read all of it.
        let start = format!("{method} {path} {}\r\nconnection: close\r\n", self.version);
        let _ = stream.write_all(format!("{start}{headers}content-length: {}\r\n\r\n{body}", body.len()).as_bytes());
        let (mut reader, mut head) = (BufReader::new(stream), String::new());
        while reader.read_line(&mut head).expect("a response") > 2 {}
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status line");
        let body = Body { stream: reader, is_chunked: head.contains("transfer-encoding: chunked"), left_in_chunk: 0 };
        (Response { status, head, body: String::new() }, BufReader::new(body))
    }

    pub fn send(&self, method: &str, path: &str, body: &str) -> Response {
        let (mut response, mut reader) = self.open(method, path, body);
        let mut bytes = Vec::new();
        // For the same reason, the connection may end with a reset.
        let _ = reader.read_to_end(&mut bytes);
        response.body = String::from_utf8_lossy(&bytes).into_owned();
        response
    }

    pub fn get(&self, path: &str) -> Response {
        self.send("GET", path, "")
    }

    pub fn post(&self, path: &str, body: Value) -> Response {
        self.send("POST", path, &body.to_string())
    }

    #[track_caller]
    pub fn sign_in(&self, user: &str, password: &str) -> Browser {
        let response = self.post("sign-in", json!({ "user": user, "password": password }));
        let token = response.json()["token"].as_str().expect("a token").to_owned();
        let cookie = response.head.split_once("set-cookie: ").and_then(|(_, rest)| rest.split(';').next());
        self.with("cookie", cookie.expect("a cookie")).with("x-console-token", &token)
    }
}

impl Read for Body {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        if !self.is_chunked {
            return self.stream.read(buffer);
        }
        if self.left_in_chunk == 0 {
            let size =
                (&mut self.stream).lines().find(|line| !line.as_ref().is_ok_and(String::is_empty)).transpose()?;
            self.left_in_chunk = size.map_or(0, |size| usize::from_str_radix(&size, 16).expect("a chunk size"));
        }
        let count = (&mut self.stream).take(self.left_in_chunk as u64).read(buffer)?;
        self.left_in_chunk -= count;
        Ok(count)
    }
}

impl Response {
    #[track_caller]
    pub fn json(&self) -> Value {
        assert_eq!(self.status, 200, "{}", self.body);
        serde_json::from_str(&self.body).expect("JSON")
    }

    #[track_caller]
    pub fn events(&self) -> Vec<Value> {
        assert_eq!(self.status, 200, "{}", self.body);
        self.body.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    }

    #[track_caller]
    pub fn is(&self, status: u16, text: &str) {
        assert!(
            self.status == status && self.body.contains(text),
            "expected {status} with `{text}`, got {}: {}",
            self.status,
            self.body
        );
    }
}
