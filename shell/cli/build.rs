//! Names the build for `--version`: `BUILD_LABEL` if set, else the git commit, else `unknown`.
//!
//! No crate depends on this one, so a new commit rebuilds nothing else. The variables avoid the prefix `VLTAVA_`, which
//! the broker reads as settings.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=BUILD_LABEL");
    let build = std::env::var("BUILD_LABEL").ok().filter(|name| !name.is_empty()).or_else(commit);
    println!("cargo::rustc-env=CLI_BUILD={}", build.as_deref().unwrap_or("unknown"));
}

fn commit() -> Option<String> {
    // A source archive may have been unpacked inside an unrelated repository.
    if !Path::new("../../.git").exists() {
        return None;
    }
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD", "logs/HEAD"].into_iter().chain(branch.as_deref()) {
        // Cargo treats a missing file as changed on every build.
        if let Some(path) = git(&["rev-parse", "--git-path", name]).filter(|path| Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=7", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
