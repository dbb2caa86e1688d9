//! Real foreign clients against the real binary: starts brokers, installs clients, runs cases.
//!
//! Knows processes, ports and files; never a message of the protocol: the clients know that.

pub mod broker;
pub mod case;
pub mod chain;
pub mod chaos;
pub mod crash;
pub mod drills;
pub mod ensemble;
pub mod foreign;
pub mod history;
pub mod kafka;
pub mod lines;
pub mod nodes;
pub mod roundtrip;
pub mod shared;
pub mod takeover;

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;

/// The folder of this crate, where cases and the clients' pins are.
#[must_use]
pub fn home() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// Runs a test of this workspace as if somebody had typed it, with these variables; whether it passes. What cargo tells the programs
/// that it runs of themselves makes build scripts run again, and all that stands on those would be built anew.
#[must_use]
pub fn passes(test: &[&str], variable: (&str, &OsStr)) -> bool {
    let mut cargo = Command::new(env!("CARGO"));
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
            cargo.env_remove(name);
        }
    }
    // Of one package alone all would be built anew, too.
    cargo.args(["test", "--workspace", "--test"]).args(test).env(variable.0, variable.1);
    cargo.status().expect("cargo starts").success()
}

/// The build folder that this very program was built into, such as `target/debug`.
fn build_folder() -> PathBuf {
    let own = std::env::current_exe().expect("a running program has a path");
    let folder = own.parent().expect("a program lies in a folder");
    // Tests lie one deeper, in `deps`.
    let folder = if folder.ends_with("deps") { folder.parent().expect("deps has a parent") } else { folder };
    folder.to_path_buf()
}
