//! Operating system specifics. Each Linux function has a portable fallback with the same signature, so other modules
//! need no conditional compilation.

mod arguments;
pub(crate) mod descriptors;
#[cfg(target_os = "linux")]
mod ktls;
#[cfg(target_os = "linux")]
mod linux;
mod memory;
pub use arguments::rewrite_arguments;
#[cfg(target_os = "linux")]
pub use ktls::*;
#[cfg(target_os = "linux")]
pub use linux::*;
pub use memory::*;

#[cfg(not(target_os = "linux"))]
mod portable;
#[cfg(not(target_os = "linux"))]
pub use portable::*;

use std::path::{Path, PathBuf};

/// The resource usage of this process.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    pub cpu_seconds: f64,
    pub memory_bytes: u64,
    pub open_files: u64,
    pub max_files: u64,
    /// Read from and written to storage devices. `None` if the kernel does not account for I/O.
    pub disk_read_bytes: Option<u64>,
    pub disk_write_bytes: Option<u64>,
}

/// Lets the shards run first when the cores are busy. Only Linux has a priority for each thread.
pub fn lower_thread_priority() {
    #[cfg(target_os = "linux")]
    // If it is refused, the thread keeps its priority.
    let _ = rustix::process::nice(5);
}

/// The default data directory: the service directory for root, and otherwise the user's data directory.
pub fn data_dir(xdg_data_home: Option<&Path>, home: Option<&Path>) -> Option<PathBuf> {
    if rustix::process::geteuid().is_root() {
        return Some(PathBuf::from("/var/lib/vltava"));
    }
    let of_user = if cfg!(target_os = "macos") { "Library/Application Support/vltava" } else { ".local/share/vltava" };
    xdg_data_home.map(|data| data.join("vltava")).or_else(|| home.map(|home| home.join(of_user)))
}

/// The cores that this process may use, which respects a container's CPU limit.
pub fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

/// The bytes that have arrived on a socket, and wait in the kernel.
pub fn unread_bytes(socket: impl std::os::fd::AsFd) -> usize {
    rustix::io::ioctl_fionread(socket).map_or(0, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX))
}
