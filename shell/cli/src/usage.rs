//! Parses the command line, and recognizes the habits that users bring from Kafka's tools, kcat and other CLIs.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command, Error, Parser};
use std::ffi::OsString;

/// Words that are not commands of `vltava`, and what to use instead.
const COMMANDS: &[(&str, &str)] = &[
    ("start run up server server-start", "`vltava serve` starts a broker"),
    ("stop down shutdown restart server-stop", "Ctrl-C or SIGTERM stops a broker cleanly"),
    ("status health info metadata ping", "use `vltava cluster describe` or `vltava doctor`"),
    ("format init storage", "`vltava serve` formats an empty data directory itself"),
    ("send publish pub write console-producer", "use `vltava produce TOPIC`"),
    ("read tail cat subscribe sub console-consumer", "use `vltava consume TOPIC`"),
    ("consumer-group consumer-groups lag", "use `vltava group list` or `vltava group describe GROUP`"),
    ("registry schema-registry subjects", "`vltava serve` runs the registry, and `vltava schema` manages it"),
    ("context contexts use-context", "use `vltava profile list` or `vltava profile use NAME`"),
    ("ui web dashboard", "use `vltava console`"),
    ("bench benchmark", "use `vltava perf`"),
    ("reassign reassign-partitions rebalance", "use `vltava cluster balance` or `vltava topic set-replicas`"),
    ("sh bash /bin/sh /bin/bash", "for a shell in the image, pass `--entrypoint sh` to `docker run`"),
    ("vltava /vltava", "the image's entry point is already `vltava`, so leave that word out"),
];

/// Each command uses at most one verb of a row.
const VERBS: &[&str] = &[
    "list ls",
    "describe show get info status lag",
    "create add new register",
    "alter set update edit",
    "delete remove rm del",
];

/// Options of other tools, the option that a command must have for the tip to apply, and the tip.
const OPTIONS: &[(&str, &str, &str)] = &[
    ("--zookeeper --broker-list --brokers --bootstrap-servers", "bootstrap", "use `--bootstrap HOST:PORT`"),
    ("--producer.config --consumer.config -F", "command-config", "use `--command-config FILE`"),
    ("--producer-property --consumer-property --command-property", "command-config", "use `-X NAME=VALUE`"),
    (
        "--command-config --bootstrap --bootstrap-server",
        "from",
        "this command works on the bucket, so leave that option out",
    ),
    ("--replicas", "replication-factor", "use `--replication-factor N`"),
    ("--port --host -p", "listen", "use `--listen HOST:PORT`"),
    ("--log-dir --log-dirs", "data-dir", "use `--data-dir DIR`"),
    ("--broker-id", "node-id", "use `--node-id ID`"),
    ("--daemon --detach -d", "peer-listen", "a broker runs in the foreground; use systemd or a container to detach it"),
    ("-c", "config", "use `--config`"),
    ("-g", "group", "use `--group GROUP`"),
];

/// Commands, and the Kafka tool that does the same.
const TOOLS: &[(&str, &str)] = &[
    ("topic", "kafka-topics"),
    ("produce", "kafka-console-producer"),
    ("consume", "kafka-console-consumer"),
    ("group", "kafka-consumer-groups"),
    ("config", "kafka-configs"),
    ("acl", "kafka-acls"),
    ("transaction", "kafka-transactions"),
];

/// Only a command line that clap rejects is reinterpreted, so a valid one never changes its meaning.
pub fn parse<T: Parser>(mut words: Vec<OsString>) -> Result<(T, ArgMatches), Error> {
    loop {
        let error = match T::command().try_get_matches_from(&words) {
            Ok(matches) => return Ok((T::from_arg_matches(&matches)?, matches)),
            Err(error) => error,
        };
        let root = T::command();
        let Some(mistake) = Mistake::of(&root, &words, &error) else { return Err(error) };
        match mistake.as_positional(&words) {
            Some(fewer_options) => words = fewer_options,
            None => return Err(mistake.explain(error)),
        }
    }
}

/// A word that clap did not recognize.
struct Mistake<'a> {
    word: String,
    /// From `vltava` to the innermost subcommand.
    path: Vec<&'a Command>,
}

impl<'a> Mistake<'a> {
    fn of(root: &'a Command, words: &[OsString], error: &Error) -> Option<Mistake<'a>> {
        let context = match error.kind() {
            ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
            ErrorKind::UnknownArgument => ContextKind::InvalidArg,
            _ => return None,
        };
        let mut mistake = Mistake { word: error.get(context)?.to_string(), path: vec![root] };
        let end = mistake.position(words).unwrap_or(words.len());
        for word in words.iter().take(end).skip(1) {
            let inner = mistake.command().find_subcommand(word);
            mistake.path.extend(inner);
        }
        Some(mistake)
    }

    fn position(&self, words: &[OsString]) -> Option<usize> {
        (1..words.len()).find(|at| words[*at].to_string_lossy().split('=').next() == Some(self.word.as_str()))
    }

    fn command(&self) -> &'a Command {
        self.path[self.path.len() - 1]
    }

    fn name(&self) -> String {
        Vec::from_iter(self.path.iter().map(|command| command.get_name())).join(" ")
    }

    fn positionals(&self) -> Vec<String> {
        let names = self.command().get_positionals().filter_map(|argument| argument.get_value_names()?.first());
        names.map(ToString::to_string).collect()
    }

    /// Turns `--topic NAME` or `--group NAME` into the command's only positional argument.
    fn as_positional(&self, words: &[OsString]) -> Option<Vec<OsString>> {
        let meant = match (self.word.as_str(), self.command().get_name()) {
            ("--topic", _) | ("-t", "produce" | "consume") => "TOPIC",
            ("--group", _) => "GROUP",
            _ => return None,
        };
        let at = self.position(words).filter(|_| self.positionals() == [meant])?;
        let (value, rest) = match words[at].to_str()?.split_once('=') {
            Some((_, value)) => (value, at + 1),
            None => (words.get(at + 1)?.to_str()?, at + 2),
        };
        let before = words[..at].iter().cloned();
        let rewritten = before.chain([OsString::from(value)]).chain(words[rest..].iter().cloned());
        (!value.starts_with('-')).then(|| rewritten.collect())
    }

    fn explain(&self, mut error: Error) -> Error {
        let is_option = self.word.starts_with('-');
        let tip = if is_option { self.option_tip() } else { self.command_tip() };
        if tip.is_some() {
            error.remove(ContextKind::SuggestedArg);
        }
        if let Some(ContextValue::Strings(mut similar)) = error.remove(ContextKind::SuggestedSubcommand) {
            similar.retain(|name| tip.is_none() && is_similar(&self.word, name));
            if !similar.is_empty() {
                error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(similar));
            }
        }
        let tips = Vec::from_iter(tip.into_iter().chain(self.tool_tip()).map(clap::builder::StyledStr::from));
        if !tips.is_empty() {
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
        }
        error
    }

    fn command_tip(&self) -> Option<String> {
        let (root, word) = (self.path[0], self.word.as_str());
        if self.name() == "vltava produce" {
            return Some("records come from standard input: `echo VALUE | vltava produce TOPIC`".to_owned());
        }
        if self.path.len() > 1 {
            let own = verb(self.command(), word).map(|verb| format!("use `{} {verb}`", self.name()));
            return own.or_else(|| has("produce consume", word).then(|| format!("use `vltava {word} TOPIC`")));
        }
        if let Some((_, tip)) = COMMANDS.iter().find(|(words, _)| has(words, word)) {
            return Some((*tip).to_owned());
        }
        if word.ends_with(".properties") {
            return Some(format!("`vltava serve {word}` starts a broker"));
        }
        // Also `create-topic` and `list-groups`.
        let (action, noun) = word.split_once('-').unwrap_or((word, "topic"));
        let noun = root.find_subcommand(noun.trim_end_matches('s'))?;
        Some(format!("the resource comes first, as in `vltava {} {}`", noun.get_name(), verb(noun, action)?))
    }

    fn option_tip(&self) -> Option<String> {
        let (word, bare) = (self.word.as_str(), self.word.trim_start_matches('-'));
        if let Some(verb) = verb(self.command(), bare) {
            return Some(format!("use `{} {verb}`", self.name()));
        }
        if self.path.len() == 1 {
            let tip = match word {
                "-v" => "use `vltava --version`",
                _ => {
                    "options follow the command, as in `vltava serve --set KEY=VALUE` or `vltava topic list -b HOST:PORT`"
                }
            };
            return Some(tip.to_owned());
        }
        let has_option =
            |long: &str| self.path.iter().flat_map(|it| it.get_arguments()).any(|it| it.get_long() == Some(long));
        if let Some((_, _, tip)) = OPTIONS.iter().find(|(words, own, _)| has(words, word) && has_option(own)) {
            return Some((*tip).to_owned());
        }
        if has_option("peer-listen") && (bare.contains('.') || bare.ends_with("listeners")) {
            return Some(format!("use `--set {}=VALUE`", bare.replace('-', ".")));
        }
        let meant = if word == "-t" { "TOPIC".to_owned() } else { bare.to_uppercase() };
        let positionals = self.positionals();
        let is_positional = meant.len() > 1 && positionals.iter().any(|name| name.starts_with(&meant));
        is_positional.then(|| format!("leave out `{word}`: `{} {}`", self.name(), positionals.join(" ")))
    }

    fn tool_tip(&self) -> Option<String> {
        let command = self.path.get(1).filter(|_| self.word.starts_with("--"))?.get_name();
        let (_, tool) = TOOLS.iter().find(|(own, _)| *own == command)?;
        Some(format!("`vltava {tool}` takes the options of Kafka's tool"))
    }
}

/// The subcommand with this name or meaning.
fn verb<'a>(command: &'a Command, word: &str) -> Option<&'a str> {
    let synonyms = VERBS.iter().copied().find(|row| has(row, word)).unwrap_or_default();
    let found = [word].into_iter().chain(synonyms.split(' ')).find_map(|name| command.find_subcommand(name));
    found.map(Command::get_name)
}

fn has(words: &str, word: &str) -> bool {
    words.split(' ').any(|known| known == word)
}

/// Stricter than clap, for which `start` resembles `transaction`.
fn is_similar(word: &str, name: &str) -> bool {
    strsim::osa_distance(word, name) <= 2 || name.contains(word) || word.contains(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<String, String> {
        let words = ["vltava"].into_iter().chain(line.split(' ')).map(OsString::from).collect();
        parse::<crate::Arguments>(words)
            .map(|(arguments, _)| format!("{arguments:?}"))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn familiar_spellings_are_accepted() {
        for (familiar, own) in [
            ("produce --topic a --bootstrap-server b:1", "produce a -b b:1"),
            ("produce -t a -p 1", "produce a --partition 1"),
            ("consume --topic=a --group g --topic b", "consume a b --group g"),
            ("topic create --topic a -p 3 -r 2", "topic create a --partitions 3 --replication-factor 2"),
            ("topic -b b:1 alter -p 3 --topic list", "topic alter list --partitions 3 -b b:1"),
            ("group describe --group g", "group describe g"),
        ] {
            assert_eq!(parsed(familiar), Ok(parsed(own).expect("it is valid")), "{familiar}");
        }
    }

    #[test]
    fn other_habits_get_a_tip() {
        for (line, tip) in [
            ("start", "`vltava serve`"),
            ("server.properties", "`vltava serve server.properties`"),
            ("status", "`vltava cluster describe`"),
            ("vltava topic list", "entry point"),
            ("create topic a", "`vltava topic create`"),
            ("list-groups", "`vltava group list`"),
            ("topics", "'topic'"),
            ("tpoic", "'topic'"),
            ("-v", "--version"),
            ("-b b:1 topic list", "options follow the command"),
            ("topic ls", "`vltava topic list`"),
            ("topic consume a", "`vltava consume TOPIC`"),
            ("user create a", "`vltava user add`"),
            ("topic --create --topic a", "`vltava topic create`"),
            ("topic list --zookeeper z:1", "use `--bootstrap HOST:PORT`"),
            ("topic delete a -t 5", "leave out `-t`"),
            ("topic delete --topic=--json", "leave out `--topic`"),
            ("topic set-replication-factor 3 --topic a", "leave out `--topic`"),
            ("group delete --group g --topic a", "'--topic'"),
            ("produce --topic", "`vltava produce TOPIC`"),
            ("produce a hello", "standard input"),
            ("consume a --consumer.config f", "use `--command-config FILE`"),
            ("consume --topic a --property print.key=true", "`vltava kafka-console-consumer`"),
            ("bucket verify --command-config f", "works on the bucket"),
            ("serve -daemon f", "foreground"),
            ("serve --port 1", "--listen HOST:PORT"),
            ("serve --advertised-listeners=a", "--set advertised.listeners=VALUE"),
            ("serve a --config b", "cannot be used with"),
        ] {
            let error = parsed(line).expect_err(line);
            assert!(error.contains(tip) && !error.contains("transaction"), "{line}: {error}");
        }
    }

    #[test]
    fn tips_name_commands_that_exist() {
        let quoted = COMMANDS.iter().flat_map(|(_, tip)| tip.split('`'));
        for line in quoted.filter_map(|text| text.strip_prefix("vltava ")) {
            assert!(!parsed(&format!("{line} --help")).expect_err("it prints help").starts_with("error"), "{line}");
        }
    }
}
