//! The memory that this process may use, and returning freed memory to the system.

use std::path::Path;

/// Each limit is the lowest of the process's cgroup and its ancestors, and at most the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryLimit {
    pub machine: u64,
    /// Above it, the kernel kills the process.
    pub max: u64,
    /// Above it, the kernel slows the process down (`memory.high`).
    pub high: u64,
}

/// `None` if the system does not tell.
pub fn memory_limit() -> Option<MemoryLimit> {
    if cfg!(target_os = "macos") {
        let output = std::process::Command::new("/usr/sbin/sysctl").args(["-n", "hw.memsize"]).output().ok()?;
        let machine = String::from_utf8_lossy(&output.stdout).trim().parse().ok()?;
        return Some(MemoryLimit { machine, max: machine, high: machine });
    }
    limit_from(|path| std::fs::read_to_string(path).ok())
}

/// The memory of this process that the kernel cannot reclaim: its resident pages except those of mapped files.
pub fn resident_bytes() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/statm").ok()?;
    let mut pages = status.split_whitespace().skip(1).map(str::parse::<usize>);
    let (resident, shared) = (pages.next()?.ok()?, pages.next()?.ok()?);
    Some(resident.saturating_sub(shared) * rustix::param::page_size())
}

/// Has glibc map each block of at least this size separately, and keep at most twice as much at the end of each thread's arena.
/// Otherwise it raises both limits after a large block, and then keeps up to 64 MiB for each thread that `trim_heap` cannot return.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "the standard library has no such function")]
pub fn map_blocks_from(bytes: usize) {
    let bytes = libc::c_int::try_from(bytes).unwrap_or(libc::c_int::MAX);
    // SAFETY: the calls take no pointers. If they fail, the allocator keeps its limits.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, bytes);
        libc::mallopt(libc::M_TRIM_THRESHOLD, bytes.saturating_mul(2));
    }
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
pub fn map_blocks_from(_bytes: usize) {}

/// Returns the allocator's free pages to the system. The allocators of musl and macOS do that by themselves.
pub fn trim_heap() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    #[expect(unsafe_code, reason = "the standard library has no such function")]
    // SAFETY: the call takes no pointers, and is safe beside allocations in other threads.
    unsafe {
        libc::malloc_trim(0);
    }
}

fn limit_from(read: impl Fn(&str) -> Option<String>) -> Option<MemoryLimit> {
    let number = |path: &str, label: &str| {
        read(path)?.lines().find_map(|line| line.strip_prefix(label)?.split_whitespace().next()?.parse::<u64>().ok())
    };
    let machine = number("/proc/meminfo", "MemTotal:")? << 10;
    let groups = read("/proc/self/cgroup").unwrap_or_default();
    // Version 2 has no controller in its line.
    let lowest = |controller: &str, file: &str, label: &str| {
        let entries = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        let own = entries.filter(|(controllers, _)| controllers.split(',').any(|it| it == controller));
        // In a container, the mount's root is the container's own cgroup, whatever path the line has.
        let ancestors = own.flat_map(|(_, group)| Path::new(group.trim_start_matches('/')).ancestors());
        let paths = ancestors.map(|group| Path::new("/sys/fs/cgroup").join(controller).join(group).join(file));
        paths.filter_map(|path| number(path.to_str()?, label)).fold(machine, u64::min)
    };
    // Only the statistics show the limit of an ancestor outside the container.
    let inherited = lowest("memory", "memory.stat", "hierarchical_memory_limit ");
    let max = lowest("", "memory.max", "").min(lowest("memory", "memory.limit_in_bytes", "")).min(inherited);
    Some(MemoryLimit { machine, max, high: lowest("", "memory.high", "").min(max) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<[u64; 2]> {
        limit_from(|path| match path {
            "/proc/meminfo" => Some("MemTotal:        1048576 kB\nMemFree: 1 kB\n".to_owned()),
            "/proc/self/cgroup" => Some(groups.to_owned()),
            _ => files.iter().find(|file| path == format!("/sys/fs/cgroup/{}", file.0)).map(|file| file.1.to_owned()),
        })
        .map(|limit| [limit.max, limit.high])
    }

    #[test]
    fn the_lowest_limit_of_both_cgroup_versions_applies() {
        assert_eq!(limit("0::/\n", &[("memory.max", "max\n")]), Some([1 << 30; 2]));
        assert_eq!(limit("0::/\n", &[("memory.max", "1000\n")]), Some([1000; 2]));
        let nested = [("a/b/memory.max", "max\n"), ("a/memory.max", "900\n"), ("a/b/memory.high", "800\n")];
        assert_eq!(limit("0::/a/b\n", &nested), Some([900, 800]));
        let docker = "5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n0::/\n";
        assert_eq!(limit(docker, &[("memory/memory.limit_in_bytes", "700\n")]), Some([700; 2]));
        let unlimited = [("memory/memory.limit_in_bytes", "9223372036854771712\n")];
        let of_parent = ("memory/memory.stat", "cache 1\nhierarchical_memory_limit 600\n");
        assert_eq!(limit(docker, &[unlimited[0], of_parent]), Some([600; 2]));
        assert_eq!(limit(docker, &unlimited), Some([1 << 30; 2]));
    }
}
