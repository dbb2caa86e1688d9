//! What each command does to its cluster, which decides whether a profile allows it.

use clap::ArgMatches;
use clap::parser::ValueSource;
use terminal::guard::Effect::{self, Change, Destructive, Read};
use terminal::guard::declare;
use terminal::kafka::arguments::{Arguments, Tool};

/// An effect, commands, and options of which one must be given, if there are any. The first row that matches applies.
/// A command without one is destructive, so that a new command is restricted until it is listed.
const RULES: &[(Effect, &str, &str)] = &[
    (Destructive, "consume", "group share_group"),
    (Destructive, "group reset-offsets, group dead-letters", "execute"),
    (Destructive, "schema compatibility, schema mode", "set reset"),
    (Destructive, "cluster elect-leaders", "unclean"),
    (Destructive, "cluster features", "upgrade downgrade"),
    (Destructive, "cluster upgrade", "finalize"),
    (Destructive, "mirror create", "reverse"),
    (Change, "cluster moves", "cancel"),
    (Read, "consume, perf consume, top, doctor, completion, health-check, migrate check, migrate status", ""),
    // It asks for confirmation itself, after it has shown its plan.
    (Change, "apply", ""),
    (Read, "diff, export", ""),
    // It becomes read-only itself.
    (Read, "console", ""),
    (Read, "topic list, topic describe, topic offsets, topic producers, bucket deleted", ""),
    (Read, "group list, group describe, group reset-offsets, group dead-letters", ""),
    (Read, "schema list, schema versions, schema show, schema diff, schema check", ""),
    (Read, "schema compatibility, schema mode", ""),
    (Read, "transaction list, transaction describe, transaction find-hanging", ""),
    (Read, "config list, config describe, acl list, acl why, user list, quota list", ""),
    (Read, "broker list, broker log-dirs, broker can-stop, broker verify-replica", ""),
    (Read, "cluster describe, cluster plan, cluster moves, cluster features, cluster upgrade", ""),
    (Read, "mirror list, mirror describe, mirror verify", ""),
    (Change, "topic create, schema register, bucket undelete, mirror create, mirror pause, mirror resume", ""),
    (Change, "broker cordon, broker uncordon, broker scrub, broker move-replicas", ""),
    (Change, "broker maintenance start, broker maintenance end, cluster balance, cluster elect-leaders", ""),
    (Read, "kafka-broker-api-versions, kafka-get-offsets, kafka-groups, kafka-log-dirs", ""),
    // It checks its group itself, which a properties file can name.
    (Read, "kafka-console-consumer", ""),
    (Read, "kafka-acls", "list"),
    (Read, "kafka-cluster", "cluster-id list-endpoints"),
    (Read, "kafka-configs", "describe"),
    (Read, "kafka-features, kafka-metadata-quorum", "describe dry-run"),
    (Read, "kafka-features", "version-mapping feature-dependencies"),
    (Destructive, GROUP_TOOLS, "execute"),
    (Read, GROUP_TOOLS, "list describe reset-offsets"),
    (Read, "kafka-consumer-groups", "validate-regex"),
    (Read, "kafka-reassign-partitions", "generate list"),
    // Verifying removes throttles.
    (Change, "kafka-reassign-partitions", "verify cancel"),
    (Read, "kafka-topics", "list describe"),
    (Change, "kafka-topics", "create"),
    (Read, "kafka-transactions", "list describe describe-producers find-hanging"),
];
const GROUP_TOOLS: &str = "kafka-consumer-groups, kafka-share-groups, kafka-streams-groups";

pub fn declare_command(mut matches: &ArgMatches) {
    let mut path = Vec::new();
    while let Some((name, inner)) = matches.subcommand() {
        path.push(name);
        matches = inner;
    }
    let has = |id: &str| matches.ids().any(|it| it == id) && matches.value_source(id) == Some(ValueSource::CommandLine);
    let command = path.join(" ");
    if has("dry_run") { declare(&command, Read) } else { declare_by_rules(&command, &has) }
}

pub fn declare_tool(tool: &Tool, given: &Arguments) {
    declare_by_rules(tool.name, &|option| given.has(option));
}

fn declare_by_rules(command: &str, has: &dyn Fn(&str) -> bool) {
    for (effect, _, options) in RULES.iter().filter(|(_, commands, _)| commands.split(", ").any(|it| it == command)) {
        if options.is_empty() {
            return declare(command, *effect);
        }
        if let Some(option) = options.split(' ').find(|option| has(option)) {
            return declare(&format!("{command} --{}", option.replace('_', "-")), *effect);
        }
    }
    declare(command, Destructive);
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    /// Otherwise, renaming an option would turn a change into a read.
    #[test]
    fn rules_name_commands_and_options_that_exist() {
        let root = crate::Arguments::command();
        for (command, options) in RULES.iter().flat_map(|rule| rule.1.split(", ").map(|command| (command, rule.2))) {
            let known: Vec<&str> = if let Some(tool) = crate::kafka::TOOLS.iter().find(|tool| tool.name == command) {
                [tool.actions, tool.options].iter().flat_map(|names| names.split([' ', '='])).collect()
            } else {
                let found = command.split(' ').try_fold(&root, clap::Command::find_subcommand).expect(command);
                found.get_arguments().map(|argument| argument.get_id().as_str()).collect()
            };
            assert!(options.split_whitespace().all(|option| known.contains(&option)), "{command}: {options}");
        }
    }
}
