//! `cargo xtask tidy`: checks the project rules that the compiler cannot.

mod dependencies;
mod features;
mod marks;
mod mask;
pub mod source;
mod style;

/// The findings of one check, each as `path: what to do`.
type Findings = Vec<String>;

pub fn run(options: &[String]) -> Result<(), String> {
    let root = crate::root();
    let sources = source::load(&root)?;
    if !options.is_empty() {
        return Err("usage: cargo xtask tidy".to_owned());
    }
    let mut findings = dependencies::check(&root)?;
    findings.extend(features::check()?);
    findings.extend(style::check(&sources));
    findings.extend(marks::check(&sources));
    findings.extend(crate::codegen::run(&["--check".to_owned()]).err());
    findings.extend(crate::planted::check().err());
    if findings.is_empty() {
        return Ok(());
    }
    Err(format!("{}\ntidy: {} findings", findings.join("\n"), findings.len()))
}

/// The names of the directories in `path`, in order.
fn directories(path: &std::path::Path) -> Result<Vec<String>, String> {
    let entries = std::fs::read_dir(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let mut names: Vec<String> = entries
        .filter_map(Result::ok)
        .filter(|entry| entry.path().is_dir())
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect();
    names.sort();
    Ok(names)
}
