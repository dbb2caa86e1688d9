//! End-to-end tests of the `vltava` binary: third-party clients, drills and fault injection.
//!
//! This crate manages processes, ports and files. It uses the Kafka protocol through clients, except where `neighbors`
//! needs a client that misbehaves.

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
pub mod neighbors;
pub mod nodes;
pub mod registrations;
pub mod roundtrip;
pub mod shared;
pub mod takeover;

use serde_json::Value;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// This crate's directory, with the cases and the pinned client versions.
#[must_use]
pub fn home() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// The command for the integration tests of `vltava-client`, which are built if necessary.
#[must_use]
pub fn client_suite() -> Command {
    let mut cargo = Command::new(env!("CARGO"));
    // Cargo sets these for the running test. Build scripts track them, so inheriting them would cause a rebuild.
    let is_inherited = |name: &OsString| {
        ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix))
    };
    cargo.env_clear().envs(std::env::vars_os().filter(|(name, _)| !is_inherited(name)));
    // Selecting one package would change the features and rebuild too. Other packages have tests of the same name.
    cargo.args(["test", "--workspace", "--no-run", "--message-format=json-render-diagnostics", "--test", "suite"]);
    let output = cargo.stderr(Stdio::inherit()).output().expect("cargo starts");
    assert!(output.status.success(), "failed to build the client's tests");
    let artifact =
        serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>().flatten().find(|artifact| {
            let manifest = artifact["manifest_path"].as_str().unwrap_or_default();
            manifest.ends_with("shell/client/Cargo.toml") && artifact["target"]["name"] == "suite"
        });
    let artifact = artifact.expect("the client has this test");
    let mut test = Command::new(artifact["executable"].as_str().expect("a test is executable"));
    test.current_dir(home().join("../../shell/client"));
    test
}
