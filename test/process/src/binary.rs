//! Locates the binary under test.

use std::path::PathBuf;
use std::process::Command;

/// `VLTAVA_BIN`, or the binary that was built beside the running executable.
#[must_use]
pub fn binary() -> PathBuf {
    let binary = std::env::var_os("VLTAVA_BIN").map_or_else(|| build_directory().join("vltava"), PathBuf::from);
    assert!(binary.exists(), "{} is missing: run `cargo build --workspace --bin vltava`", binary.display());
    std::path::absolute(binary).expect("the working directory exists")
}

/// The directory that the running executable was built into, such as `target/debug`.
#[must_use]
pub fn build_directory() -> PathBuf {
    let mut path = std::env::current_exe().expect("a running executable has a path");
    path.pop();
    // Test executables are in `build/PACKAGE/HASH/out`.
    let depth = if path.ends_with("out") { 4 } else { 0 };
    path.ancestors().nth(depth).unwrap_or(&path).to_owned()
}

/// A command for the binary under test, without the settings of this environment.
#[must_use]
pub fn vltava() -> Command {
    let mut command = Command::new(binary());
    without_settings(&mut command);
    command
}

/// Removes the inherited `VLTAVA_*` variables. They configure the tests, but a node would read them as settings.
/// Also hides the user's profiles, which may name real clusters.
pub fn without_settings(command: &mut Command) -> &mut Command {
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("VLTAVA_")) {
        command.env_remove(name);
    }
    command.env("XDG_CONFIG_HOME", "/dev/null")
}
