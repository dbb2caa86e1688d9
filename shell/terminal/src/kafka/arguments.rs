//! Parses the arguments of a Kafka tool and validates them against its definition. Contains no tool logic.

use crate::error::{CliError, nearest};
use regex_lite::Regex;
use std::collections::BTreeMap;
use std::str::FromStr;

/// Every tool has these, unless it defines them itself or never connects.
const SHARED: &str = "bootstrap-server= bootstrap-controller= command-config= help|h version";
/// Kafka's tools lack these, so they must not make an abbreviation ambiguous.
const OF_PROFILES: [&str; 2] = ["profile=", "confirm="];
const MARKS: [char; 4] = ['=', '?', '*', '+'];

pub type Properties = BTreeMap<String, String>;

pub struct Tool {
    pub name: &'static str,
    /// The one-line description in `--help`.
    pub about: &'static str,
    pub syntax: Syntax,
    /// Exactly one of these must be given. Here and below, names are separated by spaces.
    pub actions: &'static str,
    /// `name|alias`, followed by `=` for one value, `+` for one value each time it is repeated, `?` for an optional
    /// value, or `*` for all values up to the next option.
    pub options: &'static str,
    pub rules: &'static [Rule],
    pub run: fn(&Arguments) -> Result<(), CliError>,
}

/// Kafka's tools use two argument parsers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    /// Actions are options, positional arguments are ignored, and a second value is an error.
    Jopt,
    /// Actions are subcommands, options may be abbreviated, and the last value wins.
    Argparse,
}

pub enum Rule {
    ExactlyOne(&'static str),
    AtMostOne(&'static str),
    /// Each of the first requires one of the second.
    Needs(&'static str, &'static str),
    /// None of the first goes with any of the second.
    Excludes(&'static str, &'static str),
}

fn spellings(definition: &str) -> impl Iterator<Item = &str> {
    definition.trim_end_matches(MARKS).split('|')
}

fn canonical(definition: &str) -> &str {
    spellings(definition).next().unwrap_or_default()
}

impl Tool {
    fn definitions(&self) -> impl Iterator<Item = &'static str> + use<> {
        let own = self.actions.split_whitespace().chain(self.options.split_whitespace());
        let names: Vec<&str> = own.clone().map(canonical).collect();
        let shared = SHARED
            .split(' ')
            .chain(OF_PROFILES)
            .filter(|shared| self.name != "kafka-storage" || !shared.ends_with('='));
        own.chain(shared.filter(|shared| !names.contains(&canonical(shared))).collect::<Vec<_>>())
    }

    fn is_subcommand(&self, name: &str) -> bool {
        self.syntax == Syntax::Argparse && self.actions.split_whitespace().any(|action| action == name)
    }

    fn find(&self, name: &str) -> Result<&'static str, CliError> {
        if let Some(found) = self.definitions().find(|definition| spellings(definition).any(|known| known == name)) {
            return Ok(found);
        }
        let mut longer = self
            .definitions()
            .filter(|known| known.starts_with(name) && !self.is_subcommand(known) && !OF_PROFILES.contains(known));
        if let (Syntax::Argparse, Some(found), None) = (self.syntax, longer.next(), longer.next()) {
            return Ok(found);
        }
        let hint = match nearest(name, self.definitions().flat_map(spellings)) {
            _ if name == "zookeeper" => "use --bootstrap-server with the address of a broker".to_owned(),
            Some(meant) => format!("did you mean {}?", self.written(meant)),
            None => "see --help".to_owned(),
        };
        Err(CliError::usage(format!("{}: unknown option --{name}: {hint}", self.name)))
    }

    /// Names as they are typed.
    fn written(&self, names: &str) -> String {
        let one = |name| match canonical(name) {
            name if self.is_subcommand(name) => name.to_owned(),
            name if name.len() == 1 => format!("-{name}"),
            name => format!("--{name}"),
        };
        names.split_whitespace().map(one).collect::<Vec<_>>().join(", ")
    }

    pub fn help(&self) -> String {
        let actions = self.actions.split_whitespace().count();
        let action = if actions > 0 { " <ACTION>" } else { "" };
        let mut text = format!("{}\n\nUsage: vltava {}{action} [OPTIONS]\n", self.about, self.name);
        for (index, definition) in self.definitions().enumerate() {
            if index == actions {
                text.push_str("\nOptions (as in Kafka's tool):\n");
            } else if index == 0 {
                text.push_str("\nActions (exactly one):\n");
            } else if definition == OF_PROFILES[0] {
                text.push_str("\nProfiles (see `vltava profile`):\n");
            }
            let value = match definition.chars().last() {
                Some('=') => " VALUE",
                Some('+') => " VALUE (may be repeated)",
                Some('*') => " VALUE...",
                Some('?') => " [VALUE]",
                _ => "",
            };
            text.push_str(&format!("  {}{value}\n", self.written(&definition.replace('|', " "))));
        }
        text
    }
}

pub struct Arguments {
    tool: &'static Tool,
    /// By their canonical names, in the order of the command line.
    pub options: Vec<(&'static str, Option<String>)>,
}

impl Arguments {
    pub fn read(tool: &'static Tool, words: &[String]) -> Result<Arguments, CliError> {
        let mut given = Arguments { tool, options: Vec::new() };
        let mut words = words.iter().peekable();
        while let Some(word) = words.next() {
            if !word.starts_with('-') && !tool.is_subcommand(word) {
                given.skip_positional()?;
                continue;
            }
            let word = word.trim_start_matches('-');
            let (name, inline) = word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
            let definition = tool.find(name)?;
            let mut values = Vec::from_iter(inline.map(ToOwned::to_owned));
            let is_value = |next: &&String| !next.starts_with('-');
            match definition.chars().last() {
                Some('*') => values.extend(std::iter::from_fn(|| words.next_if(is_value).cloned())),
                Some('=' | '+') if inline.is_none() => values.extend(words.next().cloned()),
                Some('?') if inline.is_none() => values.extend(words.next_if(is_value).cloned()),
                _ => {}
            }
            given.add(definition, values)?;
        }
        Ok(given)
    }

    /// The argument is not printed: it may be part of a password that lost its quotes.
    fn skip_positional(&self) -> Result<(), CliError> {
        let after = self.options.last().map_or(self.tool.name.to_owned(), |(name, _)| self.tool.written(name));
        if self.tool.syntax == Syntax::Argparse {
            return Err(self.usage(format!("unexpected argument after {after}; --help lists commands and options")));
        }
        notice!("warning: ignoring an extra argument after {after}");
        Ok(())
    }

    fn add(&mut self, definition: &'static str, values: Vec<String>) -> Result<(), CliError> {
        let name = canonical(definition);
        let Some(value) = values.first() else {
            if definition.ends_with(['=', '+', '*']) {
                return Err(self.usage(format!("--{name} needs a value")));
            }
            self.options.push((name, None));
            return Ok(());
        };
        let is_single = self.tool.syntax == Syntax::Jopt && definition.ends_with('=');
        if is_single && self.one(name).is_some_and(|earlier| earlier != value) {
            return Err(self.usage(format!("--{name} may be given only once")));
        }
        self.options.extend(values.into_iter().map(|value| (name, Some(value))));
        Ok(())
    }

    /// Checks the combination of options before connecting.
    pub fn check(&self) -> Result<(), CliError> {
        if !self.tool.actions.is_empty() {
            self.check_rule(&Rule::ExactlyOne(self.tool.actions))?;
        }
        self.check_rule(&Rule::AtMostOne("bootstrap-server bootstrap-controller"))?;
        self.tool.rules.iter().try_for_each(|rule| self.check_rule(rule))
    }

    fn check_rule(&self, rule: &Rule) -> Result<(), CliError> {
        let count = |names| self.among(names).count();
        let all = |names| self.tool.written(names);
        let first = |names| all(self.among(names).next().unwrap_or_default());
        Err(self.usage(match *rule {
            Rule::ExactlyOne(name) if count(name) == 0 && !name.contains(' ') => format!("{} is missing", all(name)),
            Rule::ExactlyOne(names) if count(names) != 1 => format!("specify exactly one of {}", all(names)),
            Rule::AtMostOne(names) if count(names) > 1 => format!("specify at most one of {}", all(names)),
            Rule::Needs(names, others) if count(names) > 0 && count(others) == 0 => {
                format!("{} requires {}", first(names), all(others).replace(", ", " or "))
            }
            Rule::Excludes(names, others) if count(names) > 0 && count(others) > 0 => {
                format!("{} cannot be used with {}", first(names), first(others))
            }
            Rule::ExactlyOne(_) | Rule::AtMostOne(_) | Rule::Needs(..) | Rule::Excludes(..) => return Ok(()),
        }))
    }

    /// Those of the names that were given.
    pub fn among(&self, names: &'static str) -> impl Iterator<Item = &'static str> {
        names.split_whitespace().map(canonical).filter(|name| self.has(name))
    }

    pub fn action(&self) -> &'static str {
        self.among(self.tool.actions).next().unwrap_or_default()
    }

    pub fn usage(&self, message: impl std::fmt::Display) -> CliError {
        CliError::usage(format!("{}: {message}", self.tool.name))
    }

    pub fn has(&self, name: &str) -> bool {
        self.options.iter().any(|(known, _)| *known == name)
    }

    pub fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.options.iter().filter(move |(known, _)| *known == name).filter_map(|(_, value)| value.as_deref())
    }

    /// All values, each split at commas.
    pub fn list(&self, name: &str) -> Vec<&str> {
        self.all(name).flat_map(|values| values.split(',')).map(str::trim).filter(|value| !value.is_empty()).collect()
    }

    pub fn one(&self, name: &str) -> Option<&str> {
        self.all(name).last()
    }

    pub fn need(&self, name: &str) -> Result<&str, CliError> {
        self.one(name).ok_or_else(|| self.usage(format!("--{name} is missing")))
    }

    pub fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, CliError> {
        self.one(name).map(|value| self.parse(name, value)).transpose()
    }

    pub fn need_number<T: FromStr>(&self, name: &str) -> Result<T, CliError> {
        self.parse(name, self.need(name)?)
    }

    pub fn numbers(&self, name: &str) -> Result<Vec<i32>, CliError> {
        self.list(name).into_iter().map(|value| self.parse(name, value)).collect()
    }

    pub fn positive<T: FromStr + Default + PartialOrd>(&self, name: &str) -> Result<Option<T>, CliError> {
        match self.number(name)? {
            Some(number) if number <= T::default() => Err(self.usage(format!("--{name} must be greater than 0"))),
            number => Ok(number),
        }
    }

    fn parse<T: FromStr>(&self, name: &str, value: &str) -> Result<T, CliError> {
        value.parse().map_err(|_| self.usage(format!("--{name}: `{value}` is not a number in the allowed range")))
    }

    /// The `name=value` pairs of a repeated option.
    pub fn properties(&self, name: &str) -> Properties {
        let pairs = self.all(name).map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// The properties in the file that an option names.
    pub fn properties_file(&self, name: &str) -> Result<Properties, CliError> {
        let read = self.one(name).map(vltava_client::read_properties).transpose();
        Ok(read.map_err(|error| self.usage(format!("--{name} {error}")))?.into_iter().flatten().collect())
    }
}

pub fn regex(pattern: &str) -> Result<Regex, CliError> {
    Regex::new(pattern).map_err(|error| CliError::usage(format!("invalid regular expression `{pattern}`: {error}")))
}

/// A regular expression that must match a whole name.
pub fn whole_match(pattern: &str) -> Result<Regex, CliError> {
    regex(pattern)?;
    regex(&format!("^(?:{pattern})$"))
}

/// Kafka's topic filter: commas separate alternatives, and spaces and enclosing quotes are dropped.
pub fn topic_filter(pattern: &str) -> Result<Regex, CliError> {
    whole_match(pattern.trim().replace(',', "|").replace(' ', "").trim_matches(['"', '\'']))
}

/// Removes a boolean property.
pub fn take_flag(properties: &mut Properties, name: &str) -> Option<bool> {
    properties.remove(name).map(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Kafka ignores reader and formatter properties that it does not know, and published commands often carry some.
pub fn warn_unused(properties: &Properties) {
    for name in properties.keys() {
        notice!("warning: ignoring the unknown property {name}");
    }
}
