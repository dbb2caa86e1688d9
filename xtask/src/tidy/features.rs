//! Checks that `cargo run` resolves the same features as testing the workspace. Otherwise the tests compile everything again.

use super::Findings;
use std::collections::BTreeSet;

pub fn check() -> Result<Findings, String> {
    let product = resolved(&["--package", "vltava", "--edges", "no-dev"])?;
    let mut differing = Vec::from_iter(product.difference(&resolved(&["--workspace"])?).cloned());
    // Cargo resolves what is linked apart from what macros and build scripts use, and compiles a crate differently if it is both.
    let linked = resolved(&["--package", "vltava", "--edges", "normal,no-proc-macro"])?;
    let linked_by_tests = resolved(&["--workspace", "--edges", "normal,dev,no-proc-macro"])?;
    let is_in_product = |line: &&String| product.iter().any(|other| package(other) == package(line));
    differing.extend(linked_by_tests.difference(&linked).filter(is_in_product).cloned());
    let finding = |package| {
        format!(
            "shell/cli/Cargo.toml: the tests would compile {package} again: depend on it with the features that \
             `cargo tree --workspace --edges features --invert` shows for it"
        )
    };
    Ok(BTreeSet::from_iter(differing.iter().map(|line| package(line))).into_iter().map(finding).collect())
}

fn package(line: &str) -> &str {
    line.split_once(" [").map_or(line, |(package, _)| package)
}

/// One line for each package in the build, with its features.
fn resolved(selection: &[&str]) -> Result<BTreeSet<String>, String> {
    let mut tree = crate::cargo();
    // Without a target, the tree merges a macro's dependency with the same one of the product, and hides one's children.
    tree.args(["tree", "--quiet", "--target", "host-tuple", "--prefix", "none", "--format", "{p} [{f}]"])
        .args(selection);
    let output = tree.output().map_err(|error| format!("cannot start cargo: {error}"))?;
    if !output.status.success() {
        return Err(format!("`cargo tree` failed: {}", String::from_utf8_lossy(&output.stderr)));
    }
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.lines().filter(|line| !line.is_empty()).map(|line| line.trim_end_matches(" (*)").to_owned()).collect())
}
