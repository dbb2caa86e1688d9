//! The TLS state of one connection: encrypts and decrypts in large chunks. Does no socket I/O.
//!
//! An idle session holds no buffer: the sessions of a thread share theirs.

use super::ktls::{KernelKey, KernelSession, suite_of};
use bytes::Bytes;
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::CertificateDer;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, EncryptError, UnbufferedStatus, WriteTraffic};
use rustls::{CommonState, Error};
use std::cell::RefCell;

/// The size of one receive call.
const RECEIVE_BYTES: usize = 128 << 10;
/// The plaintext that is encrypted at a time: a whole number of TLS records. More would save little, and a slow reader
/// keeps the ciphertext in memory.
pub(super) const SEND_BYTES: usize = 128 << 10;

#[derive(Default)]
pub struct Session {
    /// Whether kernel TLS may be used.
    pub may_use_ktls: bool,
    /// A full send buffer was encrypted at once, so this client reads in bulk.
    is_reader: bool,
    end: End,
    /// The received part of an incomplete record.
    held: Vec<u8>,
    /// Handshake messages and alerts that are not sent yet.
    own: Ciphertext,
    /// The peer has sent `close_notify`.
    is_over: bool,
    /// After a fatal error rustls may only hand out its alert: it would process the same input again.
    failure: Option<Error>,
}

#[derive(Default)]
enum End {
    Server(Box<UnbufferedServerConnection>),
    Client(Box<UnbufferedClientConnection>),
    /// The kernel encrypts outgoing data.
    KernelSession(Box<KernelSession>),
    /// The handover to the kernel failed.
    #[default]
    Lost,
}

/// Bytes to send, at the front of a buffer that only grows.
#[derive(Default)]
struct Ciphertext {
    buffer: Vec<u8>,
    filled: usize,
}

/// The buffers that the sessions of a thread share.
#[derive(Default)]
struct Buffers {
    received: Vec<u8>,
    open: Vec<u8>,
    ciphertext: Ciphertext,
}

thread_local! {
    static BUFFERS: RefCell<Buffers> = RefCell::default();
}

/// What to write once the connection is ready for it.
enum Outgoing<'a> {
    Data(&'a [u8]),
    CloseNotify,
}

impl Session {
    pub fn of_server(connection: UnbufferedServerConnection) -> Session {
        Session { end: End::Server(Box::new(connection)), ..Session::default() }
    }

    pub fn of_client(connection: UnbufferedClientConnection) -> Session {
        Session { end: End::Client(Box::new(connection)), ..Session::default() }
    }

    /// `None` once the connection was handed over to the kernel.
    fn state(&self) -> Option<&CommonState> {
        match &self.end {
            End::Server(connection) => Some(connection),
            End::Client(connection) => Some(connection),
            End::KernelSession(_) | End::Lost => None,
        }
    }

    pub fn is_handshaking(&self) -> bool {
        self.state().is_some_and(CommonState::is_handshaking)
    }

    /// The peer's leaf certificate.
    pub fn peer(&self) -> Option<&CertificateDer<'static>> {
        self.state()?.peer_certificates()?.first()
    }

    /// Whether the peer has sent `close_notify`.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// The number of received bytes that cannot be decrypted yet.
    pub fn held_bytes(&self) -> usize {
        self.held.len()
    }

    /// Decrypts what `receive` reads and passes the plaintext to `take`. Returns the number of bytes read.
    pub fn open<E: From<Error>>(
        &mut self,
        receive: impl FnOnce(&mut [u8]) -> Result<usize, E>,
        mut take: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<usize, E> {
        BUFFERS.with_borrow_mut(|Buffers { received, .. }| {
            received.resize(RECEIVE_BYTES, 0);
            let held = self.held.len();
            if held == received.len() {
                return Err(Error::General("a handshake message is too long".to_owned()).into());
            }
            received[..held].copy_from_slice(&self.held);
            let received_bytes = receive(&mut received[held..])?;
            if received_bytes == 0 {
                return Ok(0);
            }
            let (input, mut own, mut taken) =
                (&mut received[..held + received_bytes], std::mem::take(&mut self.own), Ok(()));
            let (used, worked) = self.work(input, &mut own, None, &mut |piece| {
                taken = take(piece);
                taken.is_ok()
            });
            self.own = own;
            self.held = input[used..].to_vec();
            taken?;
            worked?;
            Ok(received_bytes)
        })
    }

    /// Produces the messages that precede any input, such as the ClientHello.
    pub fn begin(&mut self) -> Result<(), Error> {
        let mut own = std::mem::take(&mut self.own);
        let (_, begun) = self.work(&mut [], &mut own, None, &mut |_| false);
        self.own = own;
        begun
    }

    /// Pending handshake messages and alerts, which must be sent before any data.
    pub fn own(&mut self) -> Bytes {
        let (mut own, mut held) = (std::mem::take(&mut self.own), std::mem::take(&mut self.held));
        // After a failure, this returns the same error again.
        let (used, _) = self.work(&mut held, &mut own, None, &mut |_| false);
        self.held = held.split_off(used);
        Bytes::copy_from_slice(own.bytes())
    }

    /// Encrypts what `fill` provides and passes it to `send`. Returns the unsent ciphertext.
    pub fn encrypt_and_send<E: From<Error>>(
        &mut self,
        fill: impl FnOnce(&mut [u8]) -> Result<usize, E>,
        send: impl FnOnce(&[u8]) -> Result<usize, E>,
    ) -> Result<Bytes, E> {
        BUFFERS.with_borrow_mut(|Buffers { open, ciphertext, .. }| {
            open.resize(SEND_BYTES, 0);
            let count = fill(open)?;
            self.is_reader |= count == SEND_BYTES;
            self.write_records(ciphertext, Outgoing::Data(&open[..count]))?;
            let sent = send(ciphertext.bytes())?;
            Ok(Bytes::copy_from_slice(&ciphertext.bytes()[sent..]))
        })
    }

    /// Hands encryption over to the kernel, if that is worthwhile and no output is pending. An error is fatal for the
    /// connection.
    pub fn offer<E: From<Error>>(&mut self, take: impl FnOnce(KernelKey<'_>) -> Result<(), E>) -> Result<(), E> {
        if !(self.may_use_ktls && self.is_reader && self.own.bytes().is_empty()) {
            return Ok(());
        }
        self.may_use_ktls = false;
        if let End::Server(connection) = &self.end
            && let Some(suite) = suite_of(connection)
            && let End::Server(connection) = std::mem::replace(&mut self.end, End::Lost)
        {
            self.end = End::KernelSession(Box::new(KernelSession::take_over(*connection, suite, take)?));
        }
        Ok(())
    }

    /// Whether the kernel encrypts, so that plaintext is written to the socket.
    pub fn uses_ktls(&self) -> bool {
        matches!(self.end, End::KernelSession(_))
    }

    /// Counts bytes that the kernel has encrypted.
    pub fn count_sent(&mut self, bytes: u64) -> Result<(), Error> {
        if let End::KernelSession(kernel) = &mut self.end { kernel.count_sent(bytes) } else { Ok(()) }
    }

    /// The `close_notify` alert.
    pub fn close_notify_alert(&mut self) -> Bytes {
        let mut ciphertext = Ciphertext::default();
        // A session that has failed sends no `close_notify`.
        let _ = self.write_records(&mut ciphertext, Outgoing::CloseNotify);
        Bytes::copy_from_slice(ciphertext.bytes())
    }

    /// Writes the pending handshake messages and alerts to `ciphertext`, followed by `outgoing`.
    fn write_records(&mut self, ciphertext: &mut Ciphertext, outgoing: Outgoing<'_>) -> Result<(), Error> {
        ciphertext.filled = 0;
        let own = std::mem::take(&mut self.own);
        ciphertext.push(own.bytes());
        let (mut held, mut has_unread_data) = (std::mem::take(&mut self.held), false);
        let (used, worked) = self.work(&mut held, ciphertext, Some(outgoing), &mut |_| {
            has_unread_data = true;
            false
        });
        self.held = held.split_off(used);
        // Every complete record was consumed when it arrived.
        if has_unread_data {
            Err(Error::General("unprocessed application data was found while sending".to_owned()))
        } else {
            worked
        }
    }

    /// Processes `input` as far as possible, or until `take` returns false. Returns the number of bytes consumed.
    fn work(
        &mut self,
        input: &mut [u8],
        out: &mut Ciphertext,
        mut outgoing: Option<Outgoing<'_>>,
        take: &mut dyn FnMut(&[u8]) -> bool,
    ) -> (usize, Result<(), Error>) {
        let (mut used, mut continues) = (0, true);
        while continues {
            if let Some(failure) = &self.failure
                && !self.state().is_some_and(CommonState::wants_write)
            {
                return (used, Err(failure.clone()));
            }
            let left = &mut input[used..];
            let (done, acted) = match &mut self.end {
                End::Server(connection) => act(connection.process_tls_records(left), out, &mut outgoing, take),
                End::Client(connection) => act(connection.process_tls_records(left), out, &mut outgoing, take),
                End::KernelSession(kernel) => kernel.open(left, take),
                End::Lost => (0, Err(Error::EncryptError)),
            };
            used += done;
            match acted {
                Ok(Step::Again) => {}
                Ok(Step::Enough) => continues = false,
                Ok(Step::Over) => self.is_over = true,
                Err(error) => return (used, Err(self.failure.insert(error).clone())),
            }
        }
        (used, Ok(()))
    }
}

pub(super) enum Step {
    Again,
    /// No further progress is possible now.
    Enough,
    /// The peer has sent `close_notify`.
    Over,
}

/// Performs the next step of the rustls state machine. Returns the number of bytes consumed.
fn act<D>(
    status: UnbufferedStatus<'_, '_, D>,
    out: &mut Ciphertext,
    outgoing: &mut Option<Outgoing<'_>>,
    take: &mut dyn FnMut(&[u8]) -> bool,
) -> (usize, Result<Step, Error>) {
    let UnbufferedStatus { mut discard, state } = status;
    let step = match state {
        Err(error) => Err(error),
        Ok(ConnectionState::ReadTraffic(mut traffic)) => {
            let mut step = Ok(Step::Again);
            while let Some(piece) = traffic.next_record() {
                match piece {
                    Ok(piece) => {
                        discard += piece.discard;
                        if !take(piece.payload) {
                            step = Ok(Step::Enough);
                        }
                    }
                    Err(error) => step = Err(error),
                }
            }
            step
        }
        Ok(ConnectionState::EncodeTlsData(mut message)) => loop {
            match message.encode(out.space()) {
                Ok(count) => {
                    out.filled += count;
                    break Ok(Step::Again);
                }
                Err(EncodeError::InsufficientSize(size)) => out.make_room(size.required_size),
                Err(error) => break Err(Error::General(error.to_string())),
            }
        },
        // The data is already in `out`, which is sent in order.
        Ok(ConnectionState::TransmitTlsData(message)) => {
            message.done();
            Ok(Step::Again)
        }
        Ok(ConnectionState::WriteTraffic(traffic)) => {
            encrypt_outgoing(traffic, out, outgoing.take()).map(|()| Step::Enough)
        }
        Ok(ConnectionState::PeerClosed) => Ok(Step::Over),
        Ok(ConnectionState::BlockedHandshake | ConnectionState::Closed) => Ok(Step::Enough),
        Ok(other) => Err(Error::General(format!("unexpected TLS state {other:?}"))),
    };
    (discard, step)
}

fn encrypt_outgoing<D>(
    mut traffic: WriteTraffic<'_, D>,
    out: &mut Ciphertext,
    outgoing: Option<Outgoing<'_>>,
) -> Result<(), Error> {
    let Some(outgoing) = outgoing else { return Ok(()) };
    loop {
        let ciphertext = match &outgoing {
            Outgoing::Data(bytes) => traffic.encrypt(bytes, out.space()),
            Outgoing::CloseNotify => traffic.queue_close_notify(out.space()),
        };
        match ciphertext {
            Ok(count) => {
                out.filled += count;
                return Ok(());
            }
            Err(EncryptError::InsufficientSize(size)) => out.make_room(size.required_size),
            Err(error @ EncryptError::EncryptExhausted) => return Err(Error::General(error.to_string())),
        }
    }
}

impl Ciphertext {
    fn bytes(&self) -> &[u8] {
        &self.buffer[..self.filled]
    }

    fn space(&mut self) -> &mut [u8] {
        &mut self.buffer[self.filled..]
    }

    fn make_room(&mut self, bytes: usize) {
        self.buffer.resize(self.buffer.len().max(self.filled + bytes), 0);
    }

    fn push(&mut self, bytes: &[u8]) {
        self.make_room(bytes.len());
        self.space()[..bytes.len()].copy_from_slice(bytes);
        self.filled += bytes.len();
    }
}
