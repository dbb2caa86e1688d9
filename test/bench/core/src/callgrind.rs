//! Runs this program under Callgrind, and reads what `Shard::handle` executed after the setup.

use std::path::Path;
use std::process::{Command, Stdio};

const COUNTED: &str = "<broker::shard::Shard>::handle";
const LABELLER: &str = "vltava_bench_core::callgrind::count_for";
/// Set in the process that runs under Callgrind.
const IS_PROFILED: &str = "VLTAVA_CALLGRIND";
const ALLOCATIONS: [&str; 3] = ["__rust_alloc", "__rust_alloc_zeroed", "__rust_realloc"];

#[derive(Debug, PartialEq, Eq)]
pub struct Profile {
    pub instructions: u64,
    pub allocations: u64,
    /// The instructions under each label of `count_for` but 0, in any order.
    pub by_data_shard: Vec<u64>,
}

/// Begins to count. Until then, Valgrind runs the program ten times as fast.
pub fn start() {
    control("--instr=on");
}

pub fn stop() {
    control("--instr=off");
}

fn control(command: &str) {
    if std::env::var_os(IS_PROFILED).is_none() {
        return;
    }
    let mut control = Command::new("callgrind_control");
    control.args([command, &std::process::id().to_string()]).stdout(Stdio::null()).stderr(Stdio::null());
    let mut child = control.spawn().expect("it comes with Valgrind");
    // Without ptrace, Valgrind takes commands only while the program computes.
    while child.try_wait().expect("it is a child").is_none() {
        std::thread::yield_now();
    }
}

/// Runs `work` at a recursion depth of `label`, because Callgrind can count each depth apart.
#[inline(never)]
pub fn count_for(label: u16, work: &mut dyn FnMut()) {
    match label {
        0 => work(),
        _ => count_for(label - 1, work),
    }
    std::hint::black_box(label);
}

/// Returns the program's output and its profile, which stays at `path`.
pub fn run(arguments: &[&str], path: &Path) -> Result<(String, Profile), String> {
    let directory = path.parent().unwrap_or(path);
    std::fs::create_dir_all(directory).map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
    let program = std::env::current_exe().map_err(|error| format!("cannot find this program: {error}"))?;
    let output = Command::new("valgrind")
        .args(["--quiet", "--tool=callgrind", "--compress-strings=no", "--instr-atstart=no"])
        .arg(format!("--toggle-collect={COUNTED}"))
        .arg(format!("--separate-recs100={LABELLER}"))
        .env(IS_PROFILED, "")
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
    (instructions > 0).then(|| Profile { instructions, allocations: calls.sum(), by_data_shard: by_label(text) })
}

/// Callgrind names the deeper levels `NAME'2` and so on. The second line after a callee ends with the cost of its calls.
fn by_label(text: &str) -> Vec<u64> {
    let levels =
        text.split("\nfn=").filter(|function| function.strip_prefix(LABELLER).is_some_and(|it| it.starts_with('\'')));
    let cost = |call: &str| call.lines().nth(2)?.split(' ').nth(1)?.parse::<u64>().ok();
    levels
        .map(|level| level.split("\ncfn=").skip(1).filter(|call| !call.starts_with(LABELLER)).filter_map(cost).sum())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_has_the_total_and_the_calls_of_the_allocator() {
        let text = "fn=f\ncfn=__rustc::__rust_alloc\ncalls=3 0\n0 90\ncfn=g\ncalls=5 0\n0 7\n\
                    cfn=__rustc::__rust_realloc\ncalls=4 0\n0 20\ntotals: 117\n";
        assert_eq!(read(text), Some(Profile { instructions: 117, allocations: 7, by_data_shard: Vec::new() }));
        assert_eq!(read("totals: 0\n"), None, "the counted function was renamed or inlined");
        let levels = format!(
            "\nfn={LABELLER}\ncfn=f\ncalls=1 0\n0 5\nfn={LABELLER}'2\ncfn={LABELLER}'3\ncalls=1 0\n0 9\ncfn=f\ncalls=2 0\n0 4\n"
        );
        assert_eq!(by_label(&levels), [4]);
    }
}
