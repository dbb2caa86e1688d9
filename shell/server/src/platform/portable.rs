//! Fallbacks for other Unix systems, mainly macOS. They copy data and may block where the Linux versions do not.

use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};
use std::fs::File;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::AsFd;

/// The most bytes of a file that one call copies to a socket.
const COPY_BYTES: usize = 64 << 10;

/// There is no non-blocking file read here, so this may block until the byte is cached.
pub fn is_cached(file: &File, position: u64) -> bool {
    rustix::io::pread(file, &mut [0], position).is_ok()
}

/// Reads go through the page cache here.
pub fn read_direct(_file: &File, _position: u64, _into: &mut [u8]) -> Option<io::Result<usize>> {
    None
}

/// Space cannot be reserved here without changing the file's length, so a full disk is detected by the write.
pub fn reserve(_file: &File, _length: u64) -> io::Result<()> {
    Ok(())
}

/// Only an fsync empties the drive's cache here.
pub fn reopen_for_durable_writes(_file: &File) -> Option<File> {
    None
}

/// Only a mount option can do that here.
pub fn skip_access_times(_file: &File) {}

/// `await_write_back` does all the work here.
pub fn start_write_back(_file: &File, _range: &Range<u64>) {}

/// Writes back the whole file.
pub fn await_write_back(file: &File, _range: &Range<u64>) -> io::Result<()> {
    Ok(rustix::fs::fsync(file)?)
}

/// The kernel's limit is unknown here.
pub fn dirty_bytes_max() -> Option<u64> {
    None
}

/// Sends the buffers. There is no `MSG_MORE` here. A closed peer causes an error and no signal, because Rust binaries
/// ignore SIGPIPE by default.
pub fn send<S: AsFd>(socket: S, pieces: &[IoSlice<'_>], _more: bool) -> io::Result<usize> {
    Ok(sendmsg(socket, pieces, &mut SendAncillaryBuffer::default(), SendFlags::empty())?)
}

/// Sends a part of the range, copied through a buffer.
pub fn send_file<S: AsFd>(socket: S, file: &File, position: u64, length: usize) -> io::Result<usize> {
    let mut buffer = vec![0; length.min(COPY_BYTES)];
    let read = rustix::io::pread(file, &mut buffer, position)?;
    if read == 0 {
        return Ok(0);
    }
    Ok(rustix::net::send(socket, &buffer[..read], SendFlags::empty())?)
}

/// The kernel's boot id, or `None` if it is unavailable.
pub fn boot_id() -> Option<String> {
    let output = std::process::Command::new("/usr/sbin/sysctl").args(["-n", "kern.bootsessionuuid"]).output().ok()?;
    output.status.success().then(|| String::from_utf8(output.stdout).ok()).flatten()
}

/// Detects a dead peer with the kernel's default keepalive intervals.
pub fn keep_alive<S: AsFd>(socket: S) -> io::Result<()> {
    Ok(rustix::net::sockopt::set_socket_keepalive(socket, true)?)
}

/// Detects a dead peer of a link with the kernel's default keepalive intervals. Requests have their own timeouts.
pub fn detect_dead_peer<S: AsFd>(socket: S) -> io::Result<()> {
    keep_alive(socket)
}

/// Does nothing, because its benefit here is unknown: every byte wakes the reader.
pub fn set_receive_low_watermark<S: AsFd>(_socket: S, _bytes: usize) -> io::Result<()> {
    Ok(())
}

/// Only Linux has kernel TLS.
pub fn has_tls() -> bool {
    false
}

/// See `has_tls`.
pub fn enable_ktls<S: AsFd>(_socket: S, _key: &[u8], _iv: &[u8; 12], _number: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// See `has_tls`.
pub fn send_close_notify<S: AsFd>(_socket: S) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Resource usage is not available here.
pub fn usage() -> Option<super::Usage> {
    None
}

/// Socket buffers count against a memory limit only on Linux.
pub fn limit_unsent_bytes<S: AsFd>(_socket: S, _bytes: Option<usize>) {}

pub fn socket_bytes<S: AsFd>(_socket: S) -> usize {
    0
}

/// The monotonic clock stands in for the CPU time that this thread has used.
pub fn thread_cpu_time() -> std::time::Duration {
    static START: std::sync::OnceLock<std::time::Instant> = std::sync::OnceLock::new();
    START.get_or_init(std::time::Instant::now).elapsed()
}
