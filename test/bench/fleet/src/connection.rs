//! Size-prefixed frames over TCP, with or without TLS.
//!
//! Sockets are blocking. An event loop calls `receive` only after epoll reported data, and the data in flight fits
//! into the socket buffers, so each call is one system call that does not wait.

use crate::wire::{Api, Reader, Writer};
use crate::{Result, tls};
use rustls::{ClientConnection, ServerConnection};
use std::io::{BufRead, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

pub const TIMEOUT: Duration = Duration::from_secs(60);
pub const READ_BYTES_MAX: usize = 64 << 10;

pub struct Connection {
    pub socket: TcpStream,
    tls: Option<Box<rustls::Connection>>,
    input: Vec<u8>,
    /// The bytes at the start of `input` that were already returned as frames.
    consumed: usize,
    output: Vec<u8>,
}

impl Connection {
    pub fn connect(address: SocketAddr, config: &tls::Client) -> Result<Connection> {
        let socket = TcpStream::connect(address).map_err(|error| format!("failed to connect to {address}: {error}"))?;
        let tls = config.clone().map(|config| ClientConnection::new(config, address.ip().into())).transpose()?;
        Connection::new(socket, tls.map(Into::into))
    }

    pub fn accept(socket: TcpStream, config: &tls::Server) -> Result<Connection> {
        Connection::new(socket, config.clone().map(ServerConnection::new).transpose()?.map(Into::into))
    }

    fn new(socket: TcpStream, mut tls: Option<rustls::Connection>) -> Result<Connection> {
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        if let Some(tls) = &mut tls {
            tls.set_buffer_limit(None);
        }
        Ok(Connection { socket, tls: tls.map(Box::new), input: Vec::new(), consumed: 0, output: Vec::new() })
    }

    /// Sends a request and waits for the body of its response.
    pub fn call(&mut self, api: Api, body: impl FnOnce(&mut Writer<'_>)) -> Result<Vec<u8>> {
        self.request(api, body);
        let mut buffer = vec![0; READ_BYTES_MAX];
        loop {
            self.flush()?;
            if !self.receive(&mut buffer)? {
                return Err("the broker closed the connection".into());
            }
            if let Some(response) = self.next_response()? {
                return Ok(response.0.to_vec());
            }
        }
    }

    /// Queues a request. Responses arrive in order, so the correlation id is not needed.
    pub fn request(&mut self, api: Api, body: impl FnOnce(&mut Writer<'_>)) {
        self.queue(|writer| body(writer.request_header(api, 0)));
    }

    pub fn respond(&mut self, correlation_id: i32, body: impl FnOnce(&mut Writer<'_>)) {
        self.queue(|writer| body(writer.i32(correlation_id).no_tags()));
    }

    fn queue(&mut self, frame: impl FnOnce(&mut Writer<'_>)) {
        let start = self.output.len();
        frame(Writer(&mut self.output).i32(0));
        let size = u32::try_from(self.output.len() - start - 4).expect("frames are far below 4 GiB");
        self.output[start..start + 4].copy_from_slice(&size.to_be_bytes());
    }

    /// Writes the queued frames and handshake messages, if there are any.
    pub fn flush(&mut self) -> Result<()> {
        if let Some(tls) = &mut self.tls {
            tls.writer().write_all(&self.output)?;
            while tls.wants_write() {
                tls.write_tls(&mut self.socket)?;
            }
        } else {
            self.socket.write_all(&self.output)?;
        }
        self.output.clear();
        Ok(())
    }

    /// Reads once. Returns false if the peer has closed the connection.
    pub fn receive(&mut self, buffer: &mut [u8]) -> Result<bool> {
        self.input.drain(..std::mem::take(&mut self.consumed));
        let count = self.socket.read(buffer)?;
        let mut received = &buffer[..count];
        let Some(tls) = &mut self.tls else {
            self.input.extend_from_slice(received);
            return Ok(count > 0);
        };
        while !received.is_empty() && tls.read_tls(&mut received)? > 0 {
            tls.process_new_packets()?;
            let mut reader = tls.reader();
            while let Ok(plaintext @ [_, ..]) = reader.fill_buf() {
                let length = plaintext.len();
                self.input.extend_from_slice(plaintext);
                reader.consume(length);
            }
        }
        Ok(count > 0)
    }

    pub fn next_frame(&mut self) -> Option<Reader<'_>> {
        let (size, rest) = self.input[self.consumed..].split_first_chunk()?;
        let frame = rest.get(..usize::try_from(u32::from_be_bytes(*size)).ok()?)?;
        self.consumed += size.len() + frame.len();
        Some(Reader(frame))
    }

    pub fn next_response(&mut self) -> Result<Option<Reader<'_>>> {
        let Some(mut frame) = self.next_frame() else { return Ok(None) };
        frame.skip(4)?.tags()?;
        Ok(Some(frame))
    }
}
