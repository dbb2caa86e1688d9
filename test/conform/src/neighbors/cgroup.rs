//! A memory cgroup for one broker, with cgroup v1 or v2. It changes no setting of its parent.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Removed on drop, which needs its process to have ended.
pub struct Cgroup {
    directory: PathBuf,
}

impl Cgroup {
    /// Creates a child of `parent`, or of this process's own cgroup.
    pub fn create(parent: Option<&Path>, name: &str, limit_bytes: u64) -> Result<Cgroup, String> {
        let directory = parent.map(Path::to_owned).or_else(own).ok_or("this process has no memory cgroup")?.join(name);
        let failed = |error| format!("{}: {error}", directory.display());
        fs::create_dir(&directory).map_err(failed)?;
        let cgroup = Cgroup { directory: directory.clone() };
        let (limit, swap) = if directory.join("memory.limit_in_bytes").exists() {
            ("memory.limit_in_bytes", "memory.swappiness")
        } else if directory.join("memory.max").exists() {
            ("memory.max", "memory.swap.max")
        } else {
            return Err(format!("{} has no memory controller; see --cgroup", directory.display()));
        };
        fs::write(directory.join(limit), limit_bytes.to_string()).map_err(failed)?;
        // A kernel without swap accounting lacks the file.
        let _ = fs::write(directory.join(swap), "0");
        Ok(cgroup)
    }

    /// A command that enters the cgroup before it runs `binary`, so that the broker sees its limit at startup.
    pub fn command(&self, binary: &Path) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", r#"echo $$ > "$0" && exec "$@""#]).arg(self.directory.join("cgroup.procs")).arg(binary);
        command
    }

    pub fn oom_kills(&self) -> u64 {
        let read = |file| fs::read_to_string(self.directory.join(file)).ok();
        let events = read("memory.oom_control").or_else(|| read("memory.events")).unwrap_or_default();
        events.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok()).unwrap_or(0)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir(&self.directory) {
            eprintln!("failed to remove {}: {error}", self.directory.display());
        }
    }
}

fn own() -> Option<PathBuf> {
    let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
    let v1 = groups.lines().find_map(|line| Some(format!("/sys/fs/cgroup/memory{}", line.split_once(":memory:")?.1)));
    let v2 = || groups.lines().find_map(|line| Some(format!("/sys/fs/cgroup{}", line.strip_prefix("0::")?)));
    v1.or_else(v2).map(PathBuf::from)
}
