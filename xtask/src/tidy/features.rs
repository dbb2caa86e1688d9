//! Checks that `cargo run` resolves the same features as testing the workspace. Otherwise the tests compile everything again.

use super::Findings;
use std::collections::BTreeSet;

pub fn check() -> Result<Findings, String> {
    let (product, workspace) = (resolved(&["--package", "vltava", "--edges", "no-dev"])?, resolved(&["--workspace"])?);
    let finding = |line: &String| {
        let package = line.split_once(" [").map_or(line.as_str(), |(package, _)| package);
        let wanted = Vec::from_iter(workspace.iter().filter_map(|other| other.strip_prefix(package)));
        format!(
            "shell/cli/Cargo.toml: `cargo run` builds {line}, but the tests need{}: add the features",
            wanted.concat()
        )
    };
    Ok(product.difference(&workspace).map(finding).collect())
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
