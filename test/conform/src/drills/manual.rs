//! Extracts commands from the manual and tracks which of them a drill has used.

use super::{Outcome, ensure};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// The text between one heading and the next, of any level.
#[derive(Debug, Default)]
pub struct Section {
    pub heading: String,
    /// The lines of shell code blocks.
    pub commands: Vec<String>,
    /// Inline code, and the lines of other code blocks.
    pub snippets: Vec<String>,
    pub has_steps: bool,
}

fn directory() -> PathBuf {
    crate::home().join("../../docs")
}

fn read(page: &str) -> Outcome<String> {
    Ok(std::fs::read_to_string(directory().join(page)).map_err(|error| format!("docs/{page}: {error}"))?)
}

pub fn sections(page: &str) -> Outcome<Vec<Section>> {
    Ok(parse(&read(page)?))
}

/// The first block of properties on a page that contains `fragment`.
pub fn properties(page: &str, fragment: &str) -> Outcome<String> {
    let text = read(page)?;
    let mut blocks = text.split("```").filter_map(|block| block.strip_prefix("properties\n"));
    let block = blocks.find(|block| block.contains(fragment));
    Ok(block.ok_or_else(|| format!("docs/{page} has no properties with `{fragment}`"))?.to_owned())
}

fn parse(text: &str) -> Vec<Section> {
    let (mut sections, mut section, mut language) = (Vec::new(), Section::default(), None);
    // A backslash at the end of a block continues nothing.
    let text = text.replace("\\\n```", "\\ \n```").replace("\\\n", "");
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        match (line.strip_prefix("```"), language) {
            (Some(_), Some(_)) => language = None,
            (Some(opened), None) => language = Some(opened),
            (None, Some(_)) if line.starts_with('#') => {}
            (None, Some("" | "sh")) if !is_setting(line) => section.commands.push(line.to_owned()),
            (None, Some(_)) => section.snippets.push(line.to_owned()),
            (None, None) if line.starts_with('#') => {
                let heading = line.trim_start_matches(['#', ' ']).to_owned();
                sections.push(std::mem::replace(&mut section, Section { heading, ..Section::default() }));
            }
            (None, None) => {
                section.has_steps |= line.starts_with("1. ") || line.starts_with("| Step |");
                section.snippets.extend(line.split('`').skip(1).step_by(2).map(str::to_owned));
            }
        }
    }
    sections.push(section);
    sections
}

fn is_setting(line: &str) -> bool {
    line.split_once('=').is_some_and(|(name, _)| name.contains('.') && !name.contains(' '))
}

/// The sections that one drill covers.
pub struct Manual {
    sections: Vec<Section>,
    used: RefCell<BTreeSet<String>>,
}

impl Manual {
    pub fn open(covers: &[(&str, &str)]) -> Outcome<Manual> {
        let mut covered = Vec::new();
        for (page, heading) in covers {
            let section = sections(page)?.into_iter().find(|section| section.heading == *heading);
            covered.push(section.ok_or_else(|| format!("docs/{page} has no section \"{heading}\""))?);
        }
        Ok(Manual { sections: covered, used: RefCell::default() })
    }

    /// The first command that contains `fragment`, or else the first such snippet. A final `$` matches the end.
    pub fn find(&self, fragment: &str) -> Outcome<String> {
        let snippets = self.sections.iter().flat_map(|section| &section.snippets);
        let found = self.commands().chain(snippets).find(|command| format!("{command}$").contains(fragment));
        let found = found.ok_or_else(|| format!("the procedure has no command that contains `{fragment}`"))?;
        self.used.borrow_mut().insert(found.clone());
        Ok(found.clone())
    }

    pub fn check_all_used(&self) -> Outcome {
        let unused: Vec<_> = self.commands().filter(|command| !self.used.borrow().contains(*command)).collect();
        ensure(unused.is_empty(), format!("the drill skipped commands of the manual: {unused:?}"))
    }

    fn commands(&self) -> impl Iterator<Item = &String> {
        self.sections.iter().flat_map(|section| &section.commands)
    }
}

/// The port of a node in the manual's examples.
#[must_use]
pub fn port(node: u16) -> u16 {
    8992 + 100 * node
}

/// Applies a command that is written for one node to another, by exchanging their ids, directories and ports.
#[must_use]
pub fn swap_nodes(command: &str, [one, other]: [u16; 2]) -> String {
    let pairs = [(one, other), (port(one), port(other)), (port(one) + 10_000, port(other) + 10_000)];
    map_numbers(command, |before, number| {
        let mut pairs = pairs.iter().flat_map(|(one, other)| [(*one, *other), (*other, *one)]);
        pairs.find(|(from, _)| *from == number && before.ends_with([' ', '/', ':'])).map(|(_, to)| to)
    })
}

/// Replaces the numbers for which `replace`, given the preceding text, returns another.
pub fn map_numbers(text: &str, replace: impl Fn(&str, u16) -> Option<u16>) -> String {
    let (mut mapped, mut rest) = (String::new(), text);
    while let Some(start) = rest.find(|letter: char| letter.is_ascii_digit()) {
        let (before, tail) = rest.split_at(start);
        let (digits, after) = tail.split_at(tail.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(tail.len()));
        mapped += before;
        let replacement = digits.parse().ok().and_then(|number| replace(&mapped, number));
        mapped += &replacement.map_or_else(|| digits.to_owned(), |number| number.to_string());
        rest = after;
    }
    mapped + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On these pages a shell block is a procedure even without numbered steps.
    const PROCEDURE_PAGES: &[&str] = &[
        "tutorial.md",
        "topics.md",
        "consumer.md",
        "monitoring.md",
        "production.md",
        "troubleshooting.md",
        "restarts.md",
        "disks.md",
        "scaling.md",
        "disaster-recovery.md",
        "zookeeper.md",
        "from-kafka.md",
        "mirroring.md",
    ];

    /// The tests of shell/cli run the commands in these sections of topics.md. For profiles, they check the arguments.
    const CLI_SECTIONS: &[&str] =
        &["Profiles", "Write and read records", "Manifests", "Deletions and risky changes", "Apply at startup"];

    fn pages() -> Outcome<Vec<String>> {
        let entries = std::fs::read_dir(directory())?.collect::<Result<Vec<_>, _>>()?;
        let names = entries.iter().map(|entry| entry.file_name().to_string_lossy().into_owned());
        Ok(names.filter(|name| name.ends_with(".md")).collect())
    }

    fn anchor(heading: &str) -> String {
        heading.to_lowercase().replace(' ', "-").replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
    }

    #[test]
    fn every_page_is_in_the_index_and_its_links_resolve() -> Outcome {
        let index = std::fs::read_to_string(directory().join("README.md"))?;
        let mut problems = Vec::new();
        for page in pages()? {
            if page != "README.md" && !index.contains(&format!("]({page})")) {
                problems.push(format!("README.md does not list {page}"));
            }
            let text = std::fs::read_to_string(directory().join(&page))?;
            let prose: String = text.split('`').step_by(2).collect();
            let links = prose.split("](").skip(1).filter_map(|rest| rest.split(')').next());
            for link in links.filter(|link| !link.contains("://")) {
                let (file, fragment) = link.split_once('#').unwrap_or((link, ""));
                let file = if file.is_empty() { &page } else { file };
                let resolves = directory().join(file).exists()
                    && (fragment.is_empty()
                        || sections(file)?.iter().any(|section| anchor(&section.heading) == fragment));
                if !resolves {
                    problems.push(format!("{page} has a broken link to {link}"));
                }
            }
        }
        ensure(problems.is_empty(), problems.join("; "))
    }

    #[test]
    fn every_procedure_has_a_drill() -> Outcome {
        let covered: BTreeSet<_> = crate::drills::all().flat_map(|drill| drill.covers).collect();
        let mut uncovered = Vec::new();
        for page in pages()? {
            // test/deploy/systemd runs these.
            let is_recipe = |heading: &str| {
                page == "production.md" && (heading.starts_with(char::is_numeric) || heading == "Start over")
            };
            for section in sections(&page)?.into_iter().filter(|section| !is_recipe(&section.heading)) {
                let is_cli = page == "topics.md" && CLI_SECTIONS.contains(&section.heading.as_str());
                let has_commands = PROCEDURE_PAGES.contains(&page.as_str()) && !section.commands.is_empty() && !is_cli;
                if (section.has_steps || has_commands) && !covered.contains(&(page.as_str(), section.heading.as_str()))
                {
                    uncovered.push(format!("{page}: {}", section.heading));
                }
            }
        }
        ensure(uncovered.is_empty(), format!("these procedures have no drill: {}", uncovered.join("; ")))
    }

    /// A node listens on all interfaces unless it is given a host, and without a configuration file it has no authentication.
    #[test]
    fn recovered_data_is_served_only_on_loopback() -> Outcome {
        for page in ["disaster-recovery.md", "disks.md", "tiered-storage.md"] {
            for command in sections(page)?.into_iter().flat_map(|section| section.commands) {
                let is_safe =
                    ["--listen localhost:", "--config", "--dry-run"].iter().any(|flag| command.contains(flag));
                ensure(is_safe || !command.contains("vltava serve"), format!("{page}: {command}"))?;
            }
        }
        Ok(())
    }

    #[test]
    fn every_drill_has_its_procedure() -> Outcome {
        crate::drills::all().try_for_each(|drill| Manual::open(drill.covers).map(drop))
    }

    #[test]
    fn a_command_that_is_added_or_removed_fails_the_drill() {
        let page =
            "## Grow\n1. Run `vltava doctor`.\n   ```\n   # both\n   vltava a --apply\n   vltava a\n   a.b=c\n   ```\n";
        let manual = Manual { sections: parse(page), used: RefCell::default() };
        assert_eq!(manual.find("doctor").expect("it is inline"), "vltava doctor");
        assert_eq!(manual.find("a$").expect("it is in the block"), "vltava a");
        assert!(manual.find("vltava b").is_err());
        assert!(manual.check_all_used().is_err());
        manual.find("--apply").expect("it is in the block");
        manual.check_all_used().expect("both commands are used");
    }

    #[test]
    fn nodes_are_swapped() {
        let swapped = swap_nodes("serve --data-dir disk1/3 --node-id 3 --listen :9292 --join localhost:9092", [3, 1]);
        assert_eq!(swapped, "serve --data-dir disk1/1 --node-id 1 --listen :9092 --join localhost:9292");
    }
}
