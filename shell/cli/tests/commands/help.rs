//! Checks the layout of the help of every subcommand and Kafka tool.

use crate::world::World;

/// Each command with the help that `flag` prints, found by following the lists in the help itself.
pub fn pages(flag: &str) -> Vec<(String, String)> {
    let (world, mut pending, mut pages) = (World::without_broker(), vec![String::new()], Vec::new());
    while let Some(command) = pending.pop() {
        let output = world.feed(&format!("{command} {flag}"), b"");
        assert!(output.status.success(), "{command}: {output:?}");
        let help = String::from_utf8(output.stdout).expect("help is UTF-8");
        let lines = [section(&help, "Commands:"), section(&help, "Kafka tools")].concat();
        let names = lines.iter().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        pending.extend(names.filter(|name| !["", "help"].contains(name)).rev().map(|name| format!("{command} {name}")));
        pages.push((command, help));
    }
    pages
}

/// The lines between a heading and the next empty line.
pub fn section<'a>(help: &'a str, heading: &str) -> Vec<&'a str> {
    help.lines().skip_while(|line| !line.starts_with(heading)).skip(1).take_while(|line| !line.is_empty()).collect()
}

#[test]
fn all_help_fits_in_80_columns() {
    for flag in ["-h", "--help"] {
        let pages = pages(flag);
        assert_eq!(pages.iter().filter(|(command, _)| command.starts_with(" kafka-")).count(), 23);
        assert!(pages.iter().any(|(command, _)| command == " secure rotate ca"));
        for (command, help) in pages {
            assert!(help.contains(&format!("Usage: vltava{command}")), "{command}: {help}");
            assert_eq!(help.lines().find(|line| line.chars().count() > 80), None, "{command} {flag}");
        }
    }
}

#[test]
fn wrapping_does_not_split_an_example() {
    for (command, help) in pages("--help") {
        for example in section(&help, "Examples:").join("\n").replace("\\\n", "").lines() {
            assert!(example.starts_with("  vltava ") || example.starts_with("  echo "), "{command}: {example}");
        }
    }
}

#[test]
fn zsh_completes_names_for_arguments_that_have_help() {
    let script = World::without_broker().run("completion zsh");
    for argument in [":topics -- Topic names:_vltava_topics'", ":group -- The group id:_vltava_groups'"] {
        assert!(script.contains(argument), "{argument}");
    }
}
