//! The memory that this process may use, and returning freed memory to the system.

use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryLimit {
    /// The lowest limit of the process's cgroup and its ancestors, if that is below the machine's memory.
    Cgroup(u64),
    Machine(u64),
}

impl MemoryLimit {
    pub fn bytes(self) -> u64 {
        let (MemoryLimit::Cgroup(bytes) | MemoryLimit::Machine(bytes)) = self;
        bytes
    }
}

/// `None` on a system without `/proc`.
pub fn memory_limit() -> Option<MemoryLimit> {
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
    let total = |line: &str| line.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse::<u64>().ok();
    let machine = read("/proc/meminfo")?.lines().find_map(total)? << 10;
    let groups = read("/proc/self/cgroup").unwrap_or_default();
    let mut lowest = machine;
    for line in groups.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(group)) = (fields.next(), fields.next()) else { continue };
        let (mount, files) = match controllers {
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..]),
            _ if controllers.split(',').any(|it| it == "memory") => {
                ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..])
            }
            _ => continue,
        };
        // In a container, the mount's root is the container's own cgroup, whatever path the line has.
        for group in Path::new(group).ancestors() {
            let limit = |file: &&str| read(&format!("{mount}{}", group.join(file).display()))?.trim().parse().ok();
            lowest = files.iter().filter_map(limit).fold(lowest, u64::min);
        }
    }
    Some(if lowest < machine { MemoryLimit::Cgroup(lowest) } else { MemoryLimit::Machine(machine) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(groups: &str, files: &[(&str, &str)]) -> Option<MemoryLimit> {
        limit_from(|path| match path {
            "/proc/meminfo" => Some("MemTotal:        1048576 kB\nMemFree: 1 kB\n".to_owned()),
            "/proc/self/cgroup" => Some(groups.to_owned()),
            _ => files.iter().find(|file| path == format!("/sys/fs/cgroup/{}", file.0)).map(|file| file.1.to_owned()),
        })
    }

    #[test]
    fn the_lowest_limit_of_both_cgroup_versions_applies() {
        assert_eq!(limit("0::/\n", &[("memory.max", "max\n")]), Some(MemoryLimit::Machine(1 << 30)));
        assert_eq!(limit("0::/\n", &[("memory.max", "1000\n")]), Some(MemoryLimit::Cgroup(1000)));
        let nested = [("a/b/memory.max", "max\n"), ("a/memory.max", "900\n"), ("a/b/memory.high", "800\n")];
        assert_eq!(limit("0::/a/b\n", &nested), Some(MemoryLimit::Cgroup(800)));
        let docker = "5:cpu,cpuacct:/docker/1\n4:memory:/docker/1\n0::/\n";
        assert_eq!(limit(docker, &[("memory/memory.limit_in_bytes", "700\n")]), Some(MemoryLimit::Cgroup(700)));
        let unlimited = [("memory/memory.limit_in_bytes", "9223372036854771712\n")];
        assert_eq!(limit(docker, &unlimited), Some(MemoryLimit::Machine(1 << 30)));
    }
}
