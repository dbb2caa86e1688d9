//! A proxy on loopback that makes MinIO behave like a cloud's object store.

use conform_suite::drills::Outcome;
use conform_suite::minio::Minio;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

pub enum Action {
    Forward,
    /// With this status and error code.
    Refuse(u16, &'static str),
    /// Replaces a text in the response with one of the same length.
    Replace(&'static str, &'static str),
}

/// Returns the options that direct a command to the proxy. `decide` gets the head of each request.
pub fn start(minio: &Minio, decide: impl Fn(&str) -> Action + Send + Sync + 'static) -> Outcome<String> {
    let (listener, shared) = (TcpListener::bind("127.0.0.1:0")?, Arc::new((minio.address().to_owned(), decide)));
    let options = minio.options().replace(minio.address(), &listener.local_addr()?.to_string());
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let shared = Arc::clone(&shared);
            std::thread::spawn(move || exchange(&client, &shared.0, &shared.1));
        }
    });
    Ok(options)
}

/// One request per connection.
fn exchange(mut client: &TcpStream, server: &str, decide: &dyn Fn(&str) -> Action) -> io::Result<()> {
    let mut reader = BufReader::new(client);
    let lines = Vec::from_iter(reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()));
    let length = lines.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let (head, mut body) = (lines.join("\r\n"), vec![0; length.unwrap_or(0)]);
    reader.read_exact(&mut body)?;
    let forward = || {
        let mut server = TcpStream::connect(server)?;
        server.write_all(&[head.as_bytes(), b"\r\nconnection: close\r\n\r\n", &body].concat()).map(|()| server)
    };
    let response = match decide(&head) {
        Action::Forward => return io::copy(&mut forward()?, &mut client).map(drop),
        Action::Replace(from, to) => io::read_to_string(forward()?)?.replace(from, to),
        Action::Refuse(status, code) => {
            format!("HTTP/1.1 {status} X\r\nconnection: close\r\n\r\n<Error><Code>{code}</Code></Error>")
        }
    };
    client.write_all(response.as_bytes())
}
