//! Checks dependencies between crates, and between the broker's modules, against the tables in ARCHITECTURE.md.

use super::Findings;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The only source of the allowed dependencies.
const ARCHITECTURE: &str = "ARCHITECTURE.md";

/// A crate or module, and what it may depend on.
struct Component {
    directory: String,
    allowed: Vec<String>,
}

/// This repository's crates; every other dependency comes from a registry.
const OWN: &str = "types wire record log quorum metadata coordinator replica remote sasl zookeeper_log broker client server \
     vltava-client operations web_console schema registry mirror services terminal data_commands";

pub fn check(root: &Path) -> Result<Findings, String> {
    let map = fs::read_to_string(root.join(ARCHITECTURE)).map_err(|error| format!("{ARCHITECTURE}: {error}"))?;
    let components = components(&map);
    let mut findings = Findings::new();
    for layer in ["pure", "shell"] {
        for directory in super::directories(&root.join(layer))? {
            let path = format!("{layer}/{directory}");
            let manifest = root.join(&path).join("Cargo.toml");
            let text = fs::read_to_string(&manifest).map_err(|error| format!("{}: {error}", manifest.display()))?;
            match components.iter().find(|component| component.directory == path) {
                Some(component) => findings.extend(forbidden(component, &text)),
                None => findings.push(format!("{path}: this crate is not in the table of {ARCHITECTURE}")),
            }
        }
    }
    findings.extend(inside(root, &components)?);
    Ok(findings)
}

/// The crate whose top-level modules are checked too.
const MODULAR_CRATE: &str = "pure/broker";

/// Dependencies between the modules of one crate.
fn inside(root: &Path, components: &[Component]) -> Result<Findings, String> {
    let source = root.join(MODULAR_CRATE).join("src");
    let mut findings = Findings::new();
    let mut files = Vec::new();
    walk(&source, &mut files)?;
    for file in files {
        let path = file.strip_prefix(&source).expect("it was found there");
        let name = path.iter().next().map(|name| name.to_string_lossy().trim_end_matches(".rs").to_owned());
        let name = name.filter(|name| name != "lib").unwrap_or_default();
        if name.is_empty() {
            continue;
        }
        let shown = format!("{MODULAR_CRATE}/src/{}", path.display());
        let Some(component) =
            components.iter().find(|component| component.directory == format!("{MODULAR_CRATE}/{name}"))
        else {
            findings.push(format!("{shown}: {MODULAR_CRATE}/{name} is not in a table of {ARCHITECTURE}"));
            continue;
        };
        let text = fs::read_to_string(&file).map_err(|error| format!("{}: {error}", file.display()))?;
        let stray =
            named(&text).into_iter().filter(|other| *other != name && !component.allowed.iter().any(|it| it == other));
        findings.extend(stray.map(|other| format!("{shown}: {name} may not depend on `{other}`; see {ARCHITECTURE}")));
    }
    Ok(findings)
}

fn walk(directory: &Path, files: &mut Vec<PathBuf>) -> Result<(), String> {
    let entries = fs::read_dir(directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    let mut paths: Vec<PathBuf> = entries.filter_map(Result::ok).map(|entry| entry.path()).collect();
    paths.sort();
    for path in paths {
        if path.is_dir() {
            walk(&path, files)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    Ok(())
}

/// The top-level modules of its own crate that a file refers to.
fn named(text: &str) -> BTreeSet<&str> {
    let ends = |rest: &str| rest.find(|letter: char| !letter.is_alphanumeric() && letter != '_').unwrap_or(rest.len());
    text.split("crate::").skip(1).map(|rest| &rest[..ends(rest)]).filter(|name| !name.is_empty()).collect()
}

/// Parses the table rows: a component's directory in the first cell, its allowed dependencies in the last.
fn components(map: &str) -> Vec<Component> {
    let quoted = |cell: &str| cell.split('`').skip(1).step_by(2).map(str::to_owned).collect::<Vec<_>>();
    let row = |line: &str| {
        let cells: Vec<&str> = line.trim().strip_prefix('|')?.strip_suffix('|')?.split('|').collect();
        let directory = quoted(cells.first()?).pop().filter(|directory| directory.contains('/'))?;
        Some(Component { directory, allowed: quoted(cells.last()?) })
    };
    map.lines().filter_map(row).collect()
}

/// The dependencies of a manifest that the table does not allow. Dev-dependencies are free: tests may use every component.
fn forbidden(component: &Component, manifest: &str) -> Findings {
    dependencies(manifest)
        .filter(|name| {
            OWN.split(' ').any(|own| own == *name) && !component.allowed.iter().any(|allowed| allowed == name)
        })
        .map(|name| {
            format!("{}/Cargo.toml: this crate may not depend on `{name}`; see {ARCHITECTURE}", component.directory)
        })
        .collect()
}

/// The names under `[dependencies]` and `[target.....dependencies]` of a manifest.
fn dependencies(manifest: &str) -> impl Iterator<Item = &str> {
    let mut inside = false;
    manifest.lines().filter_map(move |line| {
        if let Some(header) = line.trim().strip_prefix('[') {
            let header = header.trim_end_matches(']');
            inside = header == "dependencies" || (header.starts_with("target.") && header.ends_with(".dependencies"));
            // `[dependencies.name]` is a dependency by itself.
            return header.strip_prefix("dependencies.");
        }
        let name = line.split(['.', '=', ' ']).next().unwrap_or("");
        (inside && !name.is_empty() && !name.starts_with('#')).then_some(name)
    })
}

#[cfg(test)]
mod tests {
    use super::{components, dependencies, forbidden, named};

    #[test]
    fn only_runtime_dependencies_count() {
        let manifest = "[package]\nname = \"x\"\n\n[dependencies]\ntypes.workspace = true\nlog = { path = \"../log\" }\n\
                        \n[dependencies.wire]\npath = \"../wire\"\n\n[dev-dependencies]\nbroker.workspace = true\n\
                        \n[target.'cfg(unix)'.dependencies]\nserver.workspace = true\n";
        assert_eq!(dependencies(manifest).collect::<Vec<_>>(), ["types", "log", "wire", "server"]);
        let map = "| Room | May name |\n|---|---|\n| `pure/types` | |\n| `pure/record` | `types` `client` |\n";
        assert_eq!(components(map)[0].allowed.len(), 0);
        assert_eq!(forbidden(&components(map)[1], manifest).len(), 3);
    }

    #[test]
    fn files_name_modules_of_their_own_crate() {
        let text = "use crate::seam::{Level, work::Work};\nfn f() { crate::here::g(crate::seam::X) }";
        assert_eq!(named(text).into_iter().collect::<Vec<_>>(), ["here", "seam"]);
    }
}
