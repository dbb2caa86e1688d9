//! Linux system calls: sendfile, non-blocking page cache probes, preallocation, write-back, TCP keepalive and
//! process statistics.

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::{Errno, ReadWriteFlags, preadv2};
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg, sockopt};
use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::OpenOptionsExt;

/// Whether a byte can be read without waiting for the disk.
pub fn is_cached(file: &File, position: u64) -> bool {
    match preadv2(file, &mut [IoSliceMut::new(&mut [0])], position, ReadWriteFlags::NOWAIT) {
        // On a file system without `RWF_NOWAIT`, fall back to a read that may block.
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => rustix::io::pread(file, &mut [0], position).is_ok(),
        read => read.is_ok(),
    }
}

/// Reads past the page cache, with `O_DIRECT`. `None` if the file system or the descriptor limit does not allow it.
pub fn read_direct(file: &File, position: u64, into: &mut [u8]) -> Option<io::Result<usize>> {
    /// A multiple of every block size in use.
    const ALIGNMENT: usize = 4096;
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    let direct = File::options().read(true).custom_flags(libc::O_DIRECT).open(path).ok()?;
    let skipped = usize::try_from(position % ALIGNMENT as u64).ok()?;
    let length = (skipped + into.len()).next_multiple_of(ALIGNMENT);
    let mut buffer = vec![0; length + ALIGNMENT];
    let start = buffer.as_ptr().align_offset(ALIGNMENT);
    let aligned = buffer.get_mut(start..start + length)?;
    match rustix::io::pread(&direct, &mut *aligned, position - skipped as u64) {
        Ok(read) => {
            let bytes = aligned.get(skipped..read.min(skipped + into.len())).unwrap_or_default();
            into[..bytes.len()].copy_from_slice(bytes);
            // A short read that is not at the end of the file must not pass for missing data.
            (bytes.len() == into.len()).then_some(Ok(bytes.len()))
        }
        Err(Errno::IO) => Some(Err(Errno::IO.into())),
        Err(_) => None,
    }
}

/// Opens a file again, for writes that bypass the page cache and are durable when they return. `None` if the file system or the
/// descriptor limit does not allow it.
pub fn reopen_for_durable_writes(file: &File) -> Option<File> {
    let path = format!("/proc/self/fd/{}", file.as_raw_fd());
    File::options().write(true).custom_flags(libc::O_DIRECT | libc::O_DSYNC).open(path).ok()
}

/// Keeps reads from updating the access time, which `relatime` does after every write. Only the file's owner may, and others lose
/// nothing but speed.
pub fn skip_access_times(file: &File) {
    let _ = rustix::fs::fcntl_setfl(file, rustix::fs::OFlags::NOATIME);
}

/// Reserves space up to `length` without changing the file's length.
pub fn reserve(file: &File, length: u64) -> io::Result<()> {
    match fallocate(file, FallocateFlags::KEEP_SIZE, 0, length) {
        // Preallocation is an optimization that not every file system supports.
        Ok(()) | Err(Errno::OPNOTSUPP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Starts writing a range to the disk. `await_write_back` reports any error.
pub fn start_write_back(file: &File, range: &Range<u64>) {
    drop(sync_file_range(file, range, libc::SYNC_FILE_RANGE_WRITE));
}

/// Waits until a range is no longer dirty. That does not make it durable.
pub fn await_write_back(file: &File, range: &Range<u64>) -> io::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    sync_file_range(file, range, flags)
}

#[expect(unsafe_code, reason = "rustix lacks this system call")]
fn sync_file_range(file: &File, range: &Range<u64>, flags: libc::c_uint) -> io::Result<()> {
    let signed = |value: u64| i64::try_from(value).map_err(|_| Errno::INVAL);
    let (offset, length) = (signed(range.start)?, signed(range.end - range.start)?);
    // SAFETY: the call takes no pointers, and the file is borrowed for it.
    let result = unsafe { libc::sync_file_range(file.as_raw_fd(), offset, length, flags) };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Two thirds of the dirty data at which the kernel begins to throttle this process.
pub fn dirty_bytes_max() -> Option<u64> {
    let statistics = std::fs::read_to_string("/proc/vmstat").ok()?;
    let field = |name: &str| -> Option<u64> {
        statistics.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok())
    };
    // Throttling begins midway between the two thresholds.
    let pages = (field("nr_dirty_background_threshold ")? + field("nr_dirty_threshold ")?) / 3;
    // A cgroup's thresholds are proportional to its memory limit.
    let super::MemoryLimit { machine, high, .. } = super::memory_limit()?;
    Some(pages.saturating_mul(high >> 20).checked_div(machine >> 20)? * rustix::param::page_size() as u64)
}

/// Limits the bytes that the kernel accepts for a socket before it has sent them. Those in flight do not count, so this does not
/// slow down a distant reader. `None` restores the system's default.
pub fn limit_unsent_bytes<S: AsFd>(socket: S, bytes: Option<usize>) {
    let value = bytes.map_or(0, |bytes| libc::c_int::try_from(bytes).unwrap_or(libc::c_int::MAX));
    // If the call fails, the kernel keeps the previous limit.
    let _ = super::ktls::set(&socket, libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, &value);
}

/// The kernel's memory for a socket's receive and send queues, which a cgroup v2 counts against its limit.
#[expect(unsafe_code, reason = "rustix has no SO_MEMINFO")]
pub fn socket_bytes<S: AsFd>(socket: S) -> usize {
    const SO_MEMINFO: libc::c_int = 55;
    let mut values = [0_u32; 6];
    let mut size = libc::socklen_t::try_from(size_of_val(&values)).expect("a few bytes");
    let socket = socket.as_fd().as_raw_fd();
    // SAFETY: the pointer and the size describe a local array, and the socket is borrowed for the call. If the call fails, the
    // array stays zero.
    unsafe { libc::getsockopt(socket, libc::SOL_SOCKET, SO_MEMINFO, values.as_mut_ptr().cast(), &raw mut size) };
    let [received, .., queued] = values;
    received as usize + queued as usize
}

/// Sends the buffers. `more` means that a file range follows immediately, so that both can share a packet.
pub fn send<S: AsFd>(socket: S, pieces: &[IoSlice<'_>], more: bool) -> io::Result<usize> {
    let flags = if more { SendFlags::NOSIGNAL | SendFlags::MORE } else { SendFlags::NOSIGNAL };
    match pieces {
        [piece] => Ok(rustix::net::send(socket, piece, flags)?),
        pieces => Ok(sendmsg(socket, pieces, &mut SendAncillaryBuffer::default(), flags)?),
    }
}

/// Sends a range of a file, from the page cache to the socket.
pub fn send_file<S: AsFd>(socket: S, file: &File, position: u64, length: usize) -> io::Result<usize> {
    let mut offset = position;
    Ok(rustix::fs::sendfile(socket, file, Some(&mut offset), length)?)
}

/// The kernel's boot id, or `None` if it is unavailable.
pub fn boot_id() -> Option<String> {
    std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()
}

/// Detects a dead peer after about two minutes without traffic.
pub fn keep_alive<S: AsFd>(socket: S) -> io::Result<()> {
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, std::time::Duration::from_secs(90))?;
    sockopt::set_tcp_keepintvl(&socket, std::time::Duration::from_secs(10))?;
    sockopt::set_tcp_keepcnt(&socket, 3)?;
    Ok(())
}

/// Detects a dead peer of a link within about ten seconds, whether or not data is unacknowledged: a network partition
/// must not stall the cluster.
pub fn detect_dead_peer<S: AsFd>(socket: S) -> io::Result<()> {
    sockopt::set_socket_keepalive(&socket, true)?;
    sockopt::set_tcp_keepidle(&socket, std::time::Duration::from_secs(4))?;
    sockopt::set_tcp_keepintvl(&socket, std::time::Duration::from_secs(1))?;
    sockopt::set_tcp_keepcnt(&socket, 4)?;
    // This overrides the probe count: an unacknowledged probe closes the connection after this timeout.
    sockopt::set_tcp_user_timeout(&socket, 8000)?;
    Ok(())
}

/// Sets `SO_RCVLOWAT`. End of stream and a full buffer still wake the reader, as does lowering the value below what is
/// buffered.
pub fn set_receive_low_watermark<S: AsFd>(socket: S, bytes: usize) -> io::Result<()> {
    let count = libc::c_int::try_from(bytes).unwrap_or(libc::c_int::MAX);
    super::ktls::set(&socket, libc::SOL_SOCKET, libc::SO_RCVLOWAT, &count)
}

/// The resource usage of this process, if `/proc` is available.
pub fn usage() -> Option<super::Usage> {
    use rustix::process::{Resource, getrlimit};
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // The command name is in parentheses, and may itself contain spaces and parentheses.
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let ticks = fields.get(11)?.parse::<f64>().ok()? + fields.get(12)?.parse::<f64>().ok()?;
    let pages: u64 = fields.get(21)?.parse().ok()?;
    let io = std::fs::read_to_string("/proc/self/io").unwrap_or_default();
    let io_bytes = |name| io.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    Some(super::Usage {
        disk_read_bytes: io_bytes("read_bytes:"),
        disk_write_bytes: io_bytes("write_bytes:"),
        cpu_seconds: ticks / rustix::param::clock_ticks_per_second() as f64,
        memory_bytes: pages * rustix::param::page_size() as u64,
        open_files: std::fs::read_dir("/proc/self/fd").ok()?.count() as u64,
        max_files: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
    })
}

/// The CPU time that this thread has used.
#[expect(unsafe_code, reason = "the standard library has no such clock")]
pub fn thread_cpu_time() -> std::time::Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the pointer is to a local variable. If the call fails, the time stays 0.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    std::time::Duration::new(time.tv_sec.try_into().unwrap_or(0), time.tv_nsec.try_into().unwrap_or(0))
}
