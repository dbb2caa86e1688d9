//! Runs this program under Callgrind, and reads what `Shard::handle` executed after the setup.

use std::path::Path;
use std::process::Command;

const COUNTED: &str = "broker::shard::Shard::handle";
const MEASURED: &str = "vltava_bench_core::measure";
const ALLOCATIONS: [&str; 3] = ["__rust_alloc", "__rust_alloc_zeroed", "__rust_realloc"];

#[derive(Debug, PartialEq, Eq)]
pub struct Profile {
    pub instructions: u64,
    pub allocations: u64,
}

/// Returns the program's output and its profile, which stays at `path`.
pub fn run(arguments: &[&str], path: &Path) -> Result<(String, Profile), String> {
    let program = std::env::current_exe().map_err(|error| format!("cannot find this program: {error}"))?;
    let output = Command::new("valgrind")
        .args(["--quiet", "--tool=callgrind", "--compress-strings=no"])
        .arg(format!("--toggle-collect={COUNTED}"))
        .arg(format!("--zero-before={MEASURED}"))
        .arg(format!("--callgrind-out-file={}", path.display()))
        .arg(program)
        .args(arguments)
        .output()
        .map_err(|error| format!("cannot run valgrind: {error}"))?;
    if !output.status.success() {
        return Err(format!("the run failed: {}", String::from_utf8_lossy(&output.stderr)));
    }
    let text = std::fs::read_to_string(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    let profile = read(&text).ok_or_else(|| format!("{} has no counts for {COUNTED}", path.display()))?;
    Ok((String::from_utf8_lossy(&output.stdout).into_owned(), profile))
}

fn read(text: &str) -> Option<Profile> {
    let instructions = text.lines().find_map(|line| line.strip_prefix("totals: ")?.parse().ok())?;
    let calls = text.lines().zip(text.lines().skip(1)).filter_map(|(callee, calls)| {
        let name = callee.strip_prefix("cfn=")?.rsplit("::").next()?;
        ALLOCATIONS.contains(&name).then(|| calls.strip_prefix("calls=")?.split(' ').next()?.parse::<u64>().ok())?
    });
    (instructions > 0).then(|| Profile { instructions, allocations: calls.sum() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_has_the_total_and_the_calls_of_the_allocator() {
        let text = "fn=f\ncfn=__rustc::__rust_alloc\ncalls=3 0\n0 90\ncfn=g\ncalls=5 0\n0 7\n\
                    cfn=__rustc::__rust_realloc\ncalls=4 0\n0 20\ntotals: 117\n";
        assert_eq!(read(text), Some(Profile { instructions: 117, allocations: 7 }));
        assert_eq!(read("totals: 0\n"), None, "the counted function was renamed or inlined");
    }
}
