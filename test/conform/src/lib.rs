//! End-to-end tests of the `vltava` binary: third-party clients, drills and fault injection.
//!
//! This crate manages processes, ports and files. It uses the Kafka protocol only through clients.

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
pub mod minio;
pub mod mixed;
pub mod nodes;
pub mod roundtrip;
pub mod shared;
pub mod takeover;

use serde_json::Value;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// The folder of this crate, where cases and the clients' pins are.
#[must_use]
pub fn home() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// The command for an integration test binary of `vltava-client`, which is built if necessary.
#[must_use]
pub fn client_test(name: &str) -> Command {
    let mut cargo = Command::new(env!("CARGO"));
    // Cargo sets these for the running test. Build scripts track them, so inheriting them would cause a rebuild.
    let is_inherited = |name: &OsString| {
        ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix))
    };
    cargo.env_clear().envs(std::env::vars_os().filter(|(name, _)| !is_inherited(name)));
    // Selecting one package would change the features and rebuild too. Other packages have tests of the same name.
    cargo.args(["test", "--workspace", "--no-run", "--message-format=json-render-diagnostics", "--test", name]);
    let output = cargo.stderr(Stdio::inherit()).output().expect("cargo starts");
    assert!(output.status.success(), "failed to build the test {name}");
    let artifact =
        serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>().flatten().find(|artifact| {
            let manifest = artifact["manifest_path"].as_str().unwrap_or_default();
            manifest.ends_with("shell/client/Cargo.toml") && artifact["target"]["name"] == name
        });
    let artifact = artifact.expect("the client has this test");
    let mut test = Command::new(artifact["executable"].as_str().expect("a test is executable"));
    test.current_dir(home().join("../../shell/client"));
    test
}

/// The build folder that this very program was built into, such as `target/debug`.
fn build_folder() -> PathBuf {
    let own = std::env::current_exe().expect("a running program has a path");
    let folder = own.parent().expect("a program lies in a folder");
    // Tests lie one deeper, in `deps`.
    let folder = if folder.ends_with("deps") { folder.parent().expect("deps has a parent") } else { folder };
    folder.to_path_buf()
}
