//! The binaries of earlier releases: built from git history once and cached in `target/releases`.

use super::options::Options;
use super::{Outcome, Skipped, ensure};
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

pub fn binary(commit: &str, options: &Options) -> Outcome<PathBuf> {
    if let Some(given) = options.releases.get(commit) {
        return Ok(given.clone());
    }
    let cache = vltava_process::build_directory().with_file_name("releases");
    fs::create_dir_all(&cache)?;
    let lock = File::create(cache.join("lock"))?;
    lock.lock()?;
    let binary = cache.join(format!("vltava-{commit}"));
    if binary.exists() {
        return Ok(binary);
    }

    let repository = crate::home().join("../..");
    let found = Command::new("git").current_dir(&repository).args(["cat-file", "-e", commit]).output();
    if !found.is_ok_and(|it| it.status.success()) {
        return Err(Skipped(format!("fetch the full git history, or pass --release {commit}=PATH")).into());
    }
    println!("building release {commit} into {}", cache.display());
    let run = |command: &mut Command| {
        let succeeded = command.status().is_ok_and(|status| status.success());
        ensure(succeeded, format!("{command:?} failed"))
    };
    let source = cache.join(commit);
    fs::create_dir_all(&source)?;
    let archive = source.join("source.tar");
    run(Command::new("git").current_dir(repository).args(["archive", commit, "--output"]).arg(&archive))?;
    // Without the times of the commit, because cargo would take the files for unchanged since another release's build.
    run(Command::new("tar").current_dir(&source).arg("-xmf").arg(&archive))?;
    // The load is light, so build time matters more than speed. The dependencies get the tests' settings and are
    // shared with them. The odd number of codegen units keeps the workspace's own crates apart.
    let build = "build --quiet --locked --workspace --bin vltava --target-dir target \
                 --config profile.dev.opt-level=0 --config profile.dev.debug=false --config profile.dev.codegen-units=5 \
                 --config profile.dev.package.'*'.debug-assertions=false \
                 --config profile.dev.package.'*'.overflow-checks=false";
    let mut cargo = Command::new(env!("CARGO"));
    // Outside cargo, rustup would follow the `rust-toolchain.toml` of each dependency.
    cargo.envs(option_env!("RUSTUP_TOOLCHAIN").map(|toolchain| ("RUSTUP_TOOLCHAIN", toolchain)));
    cargo.env("CARGO_BUILD_BUILD_DIR", cache.parent().expect("it is in the target directory"));
    run(cargo.current_dir(&source).args(build.split(' ')).env("CARGO_INCREMENTAL", "0"))?;
    fs::rename(source.join("target/debug/vltava"), &binary)?;
    fs::remove_dir_all(&source)?;
    Ok(binary)
}
