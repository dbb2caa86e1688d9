//! What a process uses, from `/proc`. A process that has ended reports 0.

use std::fs;

#[derive(Clone, Copy)]
pub struct Usage(pub u32);

impl Usage {
    /// Excludes the pages of the binary. The kernel evicts those at any time, which would hide a leak.
    pub fn anonymous_rss_bytes(self) -> u64 {
        self.field("status", "RssAnon:") << 10
    }

    pub fn rss_bytes(self) -> u64 {
        self.field("status", "VmRSS:") << 10
    }

    pub fn peak_rss_bytes(self) -> u64 {
        self.field("status", "VmHWM:") << 10
    }

    /// Lowers the peak to the current RSS.
    pub fn reset_peak(self) -> std::io::Result<()> {
        fs::write(format!("/proc/{}/clear_refs", self.0), "5")
    }

    /// Excludes reads that the page cache served.
    pub fn disk_read_bytes(self) -> u64 {
        self.field("io", "read_bytes:")
    }

    pub fn disk_written_bytes(self) -> u64 {
        self.field("io", "write_bytes:")
    }

    pub fn descriptors(self) -> u64 {
        fs::read_dir(format!("/proc/{}/fd", self.0)).map_or(0, |entries| entries.count() as u64)
    }

    fn field(self, file: &str, name: &str) -> u64 {
        let text = fs::read_to_string(format!("/proc/{}/{file}", self.0)).unwrap_or_default();
        text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok()).unwrap_or(0)
    }
}
