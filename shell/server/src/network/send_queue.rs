//! The send queue of one connection. Batches frames into vectored writes and sends file ranges with zero-copy I/O.
//!
//! A disk error during `sendfile` cannot be reported in the response. The file is then marked as in doubt, so that the
//! next fetch reads it, fails, and takes the replica offline.

use crate::network::frame_reader::is_peer_gone;
use crate::network::recent_reads;
use crate::platform;
use crate::security::tls::{Failure, Session};
use crate::storage::file::LocalFile;
use broker::log::{DiskFile, DynFile};
use broker::{Frame, Part};
use bytes::{Buf, Bytes};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::ops::ControlFlow;
use std::time::Instant;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// The most buffers in one vectored write.
const PIECES_PER_CALL: usize = 32;
/// File ranges up to this size are copied and sent with the surrounding bytes: one call instead of two, and cheaper
/// than setting up a transfer from the page cache. The copies last only for that call, so a slow reader holds none.
const COPIED_FILE_BYTES_MAX: u32 = 8 << 10;
/// The most bytes of a file that one call sends.
const FILE_CALL_BYTES_MAX: u32 = 1 << 20;
/// The bytes encrypted for one connection before it yields. Encryption takes far longer than sending file ranges.
const ENCRYPTED_TURN_BYTES: usize = 1 << 20;
/// A queue that grew beyond this is freed when it is empty.
const KEPT_QUEUE: usize = 8;

#[derive(Default)]
pub struct SendQueue {
    queue: VecDeque<Part>,
    /// All queued bytes, including file ranges.
    unsent: u64,
    /// The part of `unsent` that is in memory.
    in_memory: usize,
    /// The bytes and the frames that were ever queued.
    queued: (u64, u64),
    /// Encrypted bytes that the socket has not accepted yet. They are sent before the queue.
    encrypted: Bytes,
}

impl SendQueue {
    pub fn push(&mut self, frame: Frame) {
        self.queued.0 += frame.length();
        self.queued.1 += 1;
        self.queue.reserve(1 + frame.rest.len());
        self.push_bytes(frame.head);
        for part in frame.rest {
            match part {
                Part::Bytes(bytes) => self.push_bytes(bytes),
                Part::File { length: 0, .. } => {}
                Part::File { length, .. } => {
                    self.unsent += u64::from(length);
                    self.queue.push_back(part);
                }
            }
        }
    }

    fn push_bytes(&mut self, bytes: Bytes) {
        if !bytes.is_empty() {
            self.unsent += bytes.len() as u64;
            self.in_memory += bytes.len();
            self.queue.push_back(Part::Bytes(bytes));
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.encrypted.is_empty()
    }

    #[must_use]
    pub fn unsent(&self) -> u64 {
        self.unsent + self.encrypted.len() as u64
    }

    /// The memory of the queued responses, including their references to files.
    #[must_use]
    pub fn in_memory(&self) -> usize {
        let entries = if self.queue.is_empty() { 0 } else { self.queue.capacity() * size_of::<Part>() };
        self.in_memory + self.encrypted.len() + entries
    }

    /// The bytes that have been sent, and the number of frames if all of them are.
    #[must_use]
    pub fn position(&self) -> (u64, u64) {
        (self.queued.0.saturating_sub(self.unsent()), if self.is_empty() { self.queued.1 } else { 0 })
    }

    /// Writes as much as the socket accepts, through TLS if there is a session. An error is fatal for the connection.
    pub fn send(&mut self, stream: &TcpStream, session: Option<&RefCell<Session>>) -> io::Result<()> {
        match session {
            None => self.flush(stream),
            Some(session) => self.send_tls(stream, &mut session.borrow_mut()),
        }
    }

    fn flush(&mut self, stream: &TcpStream) -> io::Result<()> {
        while !self.queue.is_empty() {
            let flow = match self.flush_gathered(stream)? {
                Some(flow) => flow,
                None => self.flush_file(stream)?,
            };
            if flow.is_break() {
                return Ok(());
            }
        }
        self.shrink();
        Ok(())
    }

    /// Sends from the file range at the front of the queue in one call.
    fn flush_file(&mut self, stream: &TcpStream) -> io::Result<ControlFlow<()>> {
        let Some(Part::File { file, position, length }) = self.queue.front() else {
            unreachable!("only a file range is not gathered")
        };
        let want = (*length).min(FILE_CALL_BYTES_MAX) as usize;
        // A short transfer does not mean that the socket is full: the file may have ended.
        let call = || platform::send_file(stream, LocalFile::of(file).raw(), *position, want);
        let sent = attempt(stream, 0, call).inspect_err(|error| {
            if !is_peer_gone(error) {
                file.doubt();
            }
        });
        let Some(sent) = sent? else { return Ok(ControlFlow::Break(())) };
        self.advance(sent);
        Ok(ControlFlow::Continue(()))
    }

    fn send_tls(&mut self, stream: &TcpStream, session: &mut Session) -> io::Result<()> {
        if !session.uses_ktls() {
            self.flush_encrypted(stream, session)?;
            if self.encrypted.is_empty() {
                session.offer(|(key, iv, number)| {
                    platform::enable_ktls(stream, key, iv, number).map_err(Failure::Connection)
                })?;
            }
        }
        if session.uses_ktls() {
            let before = self.unsent;
            self.flush(stream)?;
            session.count_sent(before - self.unsent).map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Encrypts and sends queued data until the socket is full or the turn is used up.
    fn flush_encrypted(&mut self, stream: &TcpStream, session: &mut Session) -> io::Result<()> {
        let mut turn = 0;
        while !self.is_empty() && turn < ENCRYPTED_TURN_BYTES {
            if self.encrypted.is_empty() {
                self.encrypted = session.encrypt_and_send(
                    |space| self.move_into(space).map_err(Failure::Connection),
                    |encrypted| {
                        turn += encrypted.len();
                        attempt_piece(stream, encrypted).map_err(Failure::Connection)
                    },
                )?;
            } else {
                let sent = attempt_piece(stream, &self.encrypted)?;
                self.encrypted.advance(sent);
            }
            if !self.encrypted.is_empty() {
                break;
            }
        }
        self.shrink();
        Ok(())
    }

    fn shrink(&mut self) {
        if self.queue.is_empty() && self.queue.capacity() > KEPT_QUEUE {
            self.queue = VecDeque::new();
        }
    }

    /// Moves queued data, including file ranges, into the plaintext buffer `space`. Returns the number of bytes.
    fn move_into(&mut self, space: &mut [u8]) -> io::Result<usize> {
        let mut filled = 0;
        while filled < space.len()
            && let Some(front) = self.queue.front()
        {
            let left = &mut space[filled..];
            let moved = match front {
                Part::Bytes(bytes) => copy_prefix(bytes, left),
                Part::File { file, position, length } => match copy_of(file, *position, *length) {
                    Some(copy) => copy_prefix(&copy, left),
                    None => read_prefix(file, *position, *length, left)?,
                },
            };
            self.advance(moved);
            filled += moved;
        }
        Ok(filled)
    }

    /// Sends the consecutive in-memory parts and small file ranges at the front of the queue in one call. `None` if the first
    /// part is neither.
    fn flush_gathered(&mut self, stream: &TcpStream) -> io::Result<Option<ControlFlow<()>>> {
        let mut copies = [const { None }; PIECES_PER_CALL];
        let mut slices = [IoSlice::new(&[]); PIECES_PER_CALL];
        let (mut count, mut want) = (0, 0);
        for (part, copy) in self.queue.iter().zip(&mut copies) {
            let bytes = match part {
                Part::Bytes(bytes) => bytes,
                Part::File { file, position, length } => match copy_of(file, *position, *length) {
                    Some(bytes) => &*copy.insert(bytes),
                    None => break,
                },
            };
            slices[count] = IoSlice::new(bytes);
            count += 1;
            want += bytes.len();
        }
        if count == 0 {
            return Ok(None);
        }
        let (slices, more) = (&slices[..count], count < self.queue.len());
        let Some(sent) = attempt(stream, want, || platform::send(stream, slices, more))? else {
            return Ok(Some(ControlFlow::Break(())));
        };
        self.advance(sent);
        Ok(Some(if sent < want { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }))
    }

    /// Drops `sent` bytes from the front of the queue.
    fn advance(&mut self, mut sent: usize) {
        self.unsent -= sent as u64;
        while sent > 0
            && let Some(front) = self.queue.front_mut()
        {
            let (count, is_done) = match front {
                Part::Bytes(bytes) => {
                    let count = bytes.len().min(sent);
                    bytes.advance(count);
                    self.in_memory -= count;
                    (count, bytes.is_empty())
                }
                Part::File { position, length, .. } => {
                    let count = u32::try_from(sent).unwrap_or(u32::MAX).min(*length);
                    *position += u64::from(count);
                    *length -= count;
                    (count as usize, *length == 0)
                }
            };
            sent -= count;
            if is_done {
                self.queue.pop_front();
            }
        }
    }
}

/// Copies as much of `bytes` as fits. Returns the number of bytes.
fn copy_prefix(bytes: &[u8], into: &mut [u8]) -> usize {
    let count = bytes.len().min(into.len());
    into[..count].copy_from_slice(&bytes[..count]);
    count
}

/// Reads as much of a file range as fits. Returns the number of bytes.
fn read_prefix(file: &DynFile, position: u64, length: u32, into: &mut [u8]) -> io::Result<usize> {
    let want = into.len().min(length as usize);
    let error = match file.read_at(position, &mut into[..want]) {
        Ok(0) => truncated_error(),
        Ok(read) => return Ok(read),
        Err(error) => io::Error::other(error.to_string()),
    };
    file.doubt();
    Err(error)
}

/// The bytes of a small file range. One that cannot be read completely is sent as a file range, which fails.
fn copy_of(file: &DynFile, position: u64, length: u32) -> Option<Bytes> {
    (length <= COPIED_FILE_BYTES_MAX)
        .then(|| recent_reads::read(LocalFile::of(file), position, length as usize, Instant::now()))?
}

/// One write to the socket. Returns the bytes sent, or `None` if it would block. A write of less than `full_below` has
/// filled the socket, so it clears the readiness, which saves a call that would fail with `WouldBlock`.
fn attempt(
    stream: &TcpStream,
    full_below: usize,
    mut call: impl FnMut() -> io::Result<usize>,
) -> io::Result<Option<usize>> {
    let mut written = None;
    let outcome = stream.try_io(Interest::WRITABLE, || {
        let sent = loop {
            match call() {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                // The file is shorter than the announced range, so the response cannot be completed.
                Ok(0) => return Err(truncated_error()),
                other => break other?,
            }
        };
        written = Some(sent);
        if sent < full_below { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
    });
    match outcome {
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        _ => Ok(written),
    }
}

/// One write of a single buffer. Returns the bytes sent.
fn attempt_piece(stream: &TcpStream, piece: &[u8]) -> io::Result<usize> {
    let call = || platform::send(stream, &[IoSlice::new(piece)], false);
    Ok(attempt(stream, piece.len(), call)?.unwrap_or(0))
}

fn truncated_error() -> io::Error {
    io::Error::other("a segment was truncated while it was being sent")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::disk_latency::DiskLatency;
    use crate::storage::write_back::{PacedFile, WriteBack};

    #[tokio::test]
    async fn failed_sendfile_marks_the_file_as_in_doubt() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let stream = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("a listener");
        stream.writable().await.expect("nothing was sent yet");
        let path = std::env::temp_dir().join(format!("vltava-unreadable-{}", std::process::id()));
        let paced = PacedFile::new(std::fs::File::create(&path).expect("made"), WriteBack::new());
        let file = LocalFile::new(paced, path.clone(), DiskLatency::new(&path));
        file.write_at(0, &[&[7; 20_000]]).expect("written");
        std::fs::remove_file(&path).expect("it was made");
        assert!(!file.is_in_doubt());
        let mut outgoing = SendQueue::default();
        let rest = vec![Part::File { file: DynFile::new(file.clone()), position: 0, length: 20_000 }];
        outgoing.push(Frame { head: Bytes::new(), rest });
        let error = outgoing.flush(&stream).expect_err("it is open for writing alone");
        assert!(!is_peer_gone(&error), "{error}");
        assert!(file.is_in_doubt() && !file.is_cached(0, 20_000));
        assert_eq!(file.warm(0, 20_000).expect_err("nor can it be read").kind, broker::log::ErrorKind::Failed);
        assert!(file.is_in_doubt());
    }
}
