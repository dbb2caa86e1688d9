//! Checks that testing one package resolves the same features as testing the workspace. Otherwise it compiles twice.

use super::Findings;
use std::collections::BTreeSet;

pub fn check() -> Result<Findings, String> {
    let workspace = resolved(&["--workspace"])?;
    let mut findings = Findings::new();
    for member in resolved(&["--workspace", "--depth", "0"])? {
        let package = member.split(' ').next().unwrap_or_default();
        findings.extend(resolved(&["--package", package])?.difference(&workspace).map(|line| {
            format!(
                "`cargo test -p {package}` has other features than the workspace for {line}: list new dependencies and \
                 features in test/features/Cargo.toml, and give the package the dev-dependency `features`"
            )
        }));
    }
    Ok(findings)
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
