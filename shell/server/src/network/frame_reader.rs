//! Splits a byte stream into length-prefixed request or response frames, without parsing them.
//!
//! An idle connection holds no buffer. Small frames are read through the thread's scratch buffer. After a large frame,
//! only the start of the next one is read that way, and the rest goes directly into its own buffer. While there is no
//! memory for that buffer to grow, the rest stays in the socket.

use crate::network::buffers::{PartialFrame, unsplit, whole_frame};
use crate::network::memory::{Account, GUARANTEED_BYTES};
use crate::platform;
use crate::security::tls::Session;
use bytes::{Buf, Bytes};
use rustix::io::readv;
use rustix::net::{RecvFlags, recv};
use std::cell::RefCell;
use std::io::{self, IoSliceMut};
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::Interest;
use tokio::net::TcpStream;

/// After a frame of at least this size, the next one is expected to be large too.
const LARGE_BYTES: usize = 16 << 10;
/// How much of an expected large frame is read before its length is known.
const PEEK_BYTES: usize = GUARANTEED_BYTES;
/// How much one stream may read before it yields to the others.
const TURN_BYTES: usize = 1 << 20;
/// The largest receive low watermark, for a frame that is missing more bytes. TLS peers write 16 KiB records, and a
/// wakeup for each would cost more than decrypting it.
const WAKE_BYTES_MAX: usize = 128 << 10;
/// A smaller low watermark is not worth the system call.
const WAKE_BYTES_MIN: usize = 8 << 10;
pub const PREFIX_BYTES: usize = 4;

/// A closed connection, with the reason if it should be logged.
#[derive(Debug)]
pub struct End(pub Option<String>);

/// Provides a stream and consumes its frames.
pub trait FrameSink {
    /// "request" or "response", for error messages.
    const FRAME: &'static str;

    fn stream(&self) -> &TcpStream;
    /// The TLS session, if the stream uses TLS.
    fn session(&self) -> Option<&RefCell<Session>>;
    fn account(&self) -> &Arc<Account>;
    fn scratch(&self) -> &RefCell<Vec<u8>>;
    /// Whether the next frame is wanted now.
    fn may_read(&self) -> bool;
    /// Arranges for the stream to be polled again once `FrameReader::admit` has succeeded. False if the account has just
    /// become a node's instead, for which there may be memory.
    fn wait_for_memory(&self) -> bool;
    /// Checks an announced length before anything is allocated for it.
    fn checked_length(&self, announced: i32) -> Result<usize, End>;
    fn take(&self, frame: Bytes);
    /// Called when bytes arrive.
    fn on_activity(&self);
}

#[derive(Default)]
pub struct FrameReader {
    /// A partially received frame.
    incoming: Option<PartialFrame>,
    /// Bytes that are not split into frames yet: part of a length prefix, or frames that arrived while reading was paused.
    rest: Bytes,
    /// The bytes and the frames that have been received.
    position: (u64, u64),
    /// Length of the last frame.
    last_length: usize,
    /// The socket's receive low watermark, or 0 if it was never set.
    low_watermark: usize,
}

/// How far `FrameReader::split` got.
struct Split {
    used: usize,
    /// The sink wanted no more, so the remaining bytes may hold whole frames, or a length that is not checked yet.
    is_paused: bool,
}

impl FrameReader {
    /// A reader that starts with the bytes that arrived together with the end of the TLS handshake.
    pub fn after(early: &[u8], account: &Arc<Account>) -> FrameReader {
        let rest = if early.is_empty() { Bytes::new() } else { unsplit(early, account) };
        FrameReader { rest, ..FrameReader::default() }
    }

    pub fn partial(&mut self) -> Option<&mut PartialFrame> {
        self.incoming.as_mut()
    }

    pub fn unsplit_bytes(&self) -> usize {
        self.rest.len()
    }

    pub fn position(&self) -> (u64, u64) {
        self.position
    }

    pub fn has_whole_frame(&self) -> bool {
        let is_whole = |(prefix, start): (&[u8; PREFIX_BYTES], &[u8])| {
            start.len() >= usize::try_from(i32::from_be_bytes(*prefix)).unwrap_or(0)
        };
        self.rest.split_first_chunk().is_some_and(is_whole)
    }

    /// Gets the memory to read further. False if the connection must wait for that.
    pub fn admit(&mut self, account: &Account, stream: &TcpStream, is_overdue: bool) -> bool {
        let Some(incoming) = &mut self.incoming else { return account.readable_bytes() > 0 };
        if !incoming.space().is_empty() {
            return true;
        }
        // Without bytes to read, the stream may have ended, which only reading shows.
        let queued = platform::unread_bytes(stream);
        queued == 0 || incoming.grow(queued, is_overdue)
    }

    /// Whether a frame is partially received.
    pub fn is_mid_frame(&self) -> bool {
        self.incoming.is_some() || !self.rest.is_empty()
    }

    /// Reads frames and passes them to the sink. Pending if there is no data or no memory, ready if the turn is used up
    /// or the sink wants no more frames.
    pub fn read<T: FrameSink>(&mut self, context: &mut Context<'_>, sink: &T) -> Poll<Result<(), End>> {
        let mut turn = 0;
        while turn < TURN_BYTES && sink.may_read() {
            if self.rest.len() >= PREFIX_BYTES {
                let mut rest = std::mem::take(&mut self.rest);
                let Split { used, is_paused } = self.split(&rest, sink)?;
                rest.advance(used);
                // An empty slice would keep its buffer.
                self.rest = if rest.is_empty() { Bytes::new() } else { rest };
                if is_paused {
                    break;
                }
            }
            let Poll::Ready(ready) = sink.stream().poll_read_ready(context) else {
                self.update_low_watermark(sink);
                return Poll::Pending;
            };
            ready.map_err(|error| lost(&error))?;
            if !self.admit(sink.account(), sink.stream(), false) {
                if sink.wait_for_memory() {
                    return Poll::Pending;
                }
                continue;
            }
            let received = match (sink.session(), &mut self.incoming) {
                (Some(session), _) => self.receive_tls(&mut session.borrow_mut(), sink)?,
                (None, Some(_)) => self.receive_more(sink)?,
                (None, None) => self.receive_next(sink)?,
            };
            turn += received;
            self.position.0 += received as u64;
        }
        Poll::Ready(Ok(()))
    }

    /// Sets the receive low watermark to avoid needless wakeups. It never exceeds the bytes that are still missing.
    fn update_low_watermark<T: FrameSink>(&mut self, sink: &T) {
        let held = sink.session().map_or(0, |session| session.borrow().held_bytes());
        let missing = self.incoming.as_ref().map_or(0, PartialFrame::lacks).saturating_sub(held);
        let enough = if missing < WAKE_BYTES_MIN { 1 } else { missing.min(WAKE_BYTES_MAX) };
        // If this fails, the kernel keeps the previous watermark.
        if enough != self.low_watermark.max(1) && platform::set_receive_low_watermark(sink.stream(), enough).is_ok() {
            self.low_watermark = enough;
        }
    }

    /// Receives into the scratch buffer and splits the bytes into frames.
    fn receive_next<T: FrameSink>(&mut self, sink: &T) -> Result<usize, End> {
        let scratch = &mut *sink.scratch().borrow_mut();
        let held = self.rest.len();
        scratch[..held].copy_from_slice(&self.rest);
        self.rest = Bytes::new();
        let want = if self.last_length >= LARGE_BYTES { PEEK_BYTES } else { sink.account().readable_bytes() };
        let want = want.clamp(PEEK_BYTES, scratch.len());
        let received = receive(sink, &mut [IoSliceMut::new(&mut scratch[held..want])], held > 0)?;
        self.split_and_keep(&scratch[..held + received], sink)?;
        Ok(received)
    }

    /// Receives the rest of a frame into its own buffer and, in the same call, the start of the next frame.
    fn receive_more<T: FrameSink>(&mut self, sink: &T) -> Result<usize, End> {
        let incoming = self.incoming.as_mut().expect("the caller saw it");
        let scratch = &mut *sink.scratch().borrow_mut();
        let space = incoming.space();
        let wanted = space.len();
        let mut into = [IoSliceMut::new(space), IoSliceMut::new(&mut scratch[..PEEK_BYTES])];
        let received = receive(sink, &mut into, true)?;
        incoming.received(received.min(wanted));
        if received >= wanted {
            self.feed(&scratch[..received - wanted], sink)?;
        }
        Ok(received)
    }

    /// Receives through TLS, whose record boundaries are independent of the frames.
    fn receive_tls<T: FrameSink>(&mut self, session: &mut Session, sink: &T) -> Result<usize, End> {
        let is_mid_frame = self.is_mid_frame();
        let space = self.incoming.as_mut().map_or(0, |incoming| incoming.space().len());
        let want = sink.account().readable_bytes().max(PEEK_BYTES).saturating_add(space);
        let receive = |space: &mut [u8]| {
            let end = space.len().min(want);
            receive(sink, &mut [IoSliceMut::new(&mut space[..end])], is_mid_frame)
        };
        let received = session.open(receive, |piece| self.feed(piece, sink))?;
        if session.is_over() {
            return Err(ended::<T>(self.is_mid_frame()));
        }
        Ok(received)
    }

    /// Consumes bytes that were received elsewhere: first the rest of the current frame, then further frames.
    pub fn feed<T: FrameSink>(&mut self, mut piece: &[u8], sink: &T) -> Result<(), End> {
        if let Some(mut incoming) = self.incoming.take() {
            let used = incoming.take(piece);
            if !incoming.is_whole() {
                self.incoming = Some(incoming);
                return Ok(());
            }
            self.deliver(incoming.finish(), sink);
            piece = &piece[used..];
        }
        if self.rest.is_empty() {
            return self.split_and_keep(piece, sink);
        }
        let joined = [&std::mem::take(&mut self.rest), piece].concat();
        self.split_and_keep(&joined, sink)
    }

    /// Splits `received` into frames, and keeps what cannot be split yet.
    fn split_and_keep<T: FrameSink>(&mut self, received: &[u8], sink: &T) -> Result<(), End> {
        let used = self.split(received, sink)?.used;
        if used < received.len() {
            self.rest = unsplit(&received[used..], sink.account());
        }
        Ok(())
    }

    /// Passes the complete frames at the front of `bytes` to the sink, and starts a partial one.
    fn split<T: FrameSink>(&mut self, bytes: &[u8], sink: &T) -> Result<Split, End> {
        let mut left = bytes;
        loop {
            if !sink.may_read() {
                return Ok(Split { used: bytes.len() - left.len(), is_paused: true });
            }
            let Some((prefix, after)) = left.split_first_chunk::<PREFIX_BYTES>() else { break };
            let length = sink.checked_length(i32::from_be_bytes(*prefix))?;
            if let Some(frame) = after.get(..length) {
                left = &after[length..];
                self.deliver(whole_frame(frame, sink.account()), sink);
            } else {
                self.incoming.insert(PartialFrame::new(length, sink.account())).take(after);
                left = &[];
            }
        }
        Ok(Split { used: bytes.len() - left.len(), is_paused: false })
    }

    fn deliver<T: FrameSink>(&mut self, frame: Bytes, sink: &T) {
        self.last_length = frame.len();
        self.position.1 += 1;
        sink.take(frame);
    }
}

/// One receive call. Returns the number of bytes, or 0 if none were available. A short read has drained the socket, so
/// it clears the readiness, which saves a call that would fail with `WouldBlock`.
fn receive<T: FrameSink>(sink: &T, into: &mut [IoSliceMut<'_>], is_mid_frame: bool) -> Result<usize, End> {
    let stream = sink.stream();
    let size = into.iter().map(|slice| slice.len()).sum();
    let mut got = None;
    let outcome = stream.try_io(Interest::READABLE, || {
        let count = match into {
            [one] => recv(stream, &mut **one, RecvFlags::empty())?.1,
            several => readv(stream, several)?,
        };
        got = Some(count);
        if 0 < count && count < size { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
    });
    match (got, outcome) {
        (Some(0), _) => Err(ended::<T>(is_mid_frame)),
        (Some(count), _) => {
            sink.on_activity();
            Ok(count)
        }
        (None, Err(error)) if !is_retryable(&error) => Err(lost(&error)),
        (None, _) => Ok(0),
    }
}

/// The peer has closed its side of the connection.
fn ended<T: FrameSink>(is_mid_frame: bool) -> End {
    End(is_mid_frame.then(|| format!("disconnected in the middle of a {}", T::FRAME)))
}

fn is_retryable(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}

pub fn is_peer_gone(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | NotConnected)
}

pub fn lost(error: &io::Error) -> End {
    End((!is_peer_gone(error)).then(|| format!("the connection failed: {error}")))
}
