//! Runs an external conformance suite against Vltava.
//!
//! The suite is an executable that accepts `--list`, `--only NAME` and `--bootstrap HOST:PORT`. `not-yet.txt` lists the
//! cases that need unimplemented features; all others must pass.

use crate::broker::Broker;
use crate::mixed::Implementation;
use crate::nodes::Nodes;
use std::process::Command;

/// The broker settings that the suite assumes; the rest are defaults.
const SETTINGS: &[&str] = &[
    "log.retention.check.interval.ms=3000",
    "group.min.session.timeout.ms=6000",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found=true",
    "super.users=User:ANONYMOUS",
];

/// Vltava's defaults where Kafka's would make the suite slower.
const MIXED_SETTINGS: &[&str] = &[
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=6",
    "transaction.state.log.num.partitions=6",
    "share.coordinator.state.topic.num.partitions=6",
];

/// Runs the suite; `options` go to it as they are. With `--zookeeper HOST:PORT` first, all of it runs on three nodes whose metadata
/// is there. With `--mixed KIND` first, it runs on Kafka and Vltava nodes under an active controller of that kind.
pub fn run(suite: &str, options: &[String]) -> Result<(), String> {
    let (zookeeper, options) = match options {
        [flag, address, rest @ ..] if flag == "--zookeeper" => (Some(address), rest),
        _ => (None, options),
    };
    let (controller, options) = match options {
        [flag, kind, rest @ ..] if flag == "--mixed" => match (kind.as_str(), zookeeper) {
            ("kafka", None) => (Some(Implementation::Kafka), rest),
            ("vltava", None) => (Some(Implementation::Vltava), rest),
            _ => return Err("--mixed takes kafka or vltava, and excludes --zookeeper".to_owned()),
        },
        _ => (None, options),
    };
    if !std::path::Path::new(suite).exists() {
        println!("skipped {suite}: it does not exist\n0 passed, 0 failed, 1 skipped");
        return Ok(());
    }
    let listed =
        Command::new(suite).arg("--list").output().map_err(|error| format!("cannot start {suite}: {error}"))?;
    let excluded = not_yet()?;
    let listed = String::from_utf8_lossy(&listed.stdout);
    // Each line has the set, the name and a description.
    let names = listed.lines().filter_map(|line| line.split_whitespace().nth(1));
    let (left_out, wanted): (Vec<&str>, Vec<&str>) =
        names.partition(|name| excluded.iter().any(|glob| matches(glob, name)));
    println!("{} cases, {} left out: see test/conform/not-yet.txt", wanted.len(), left_out.len());

    if let Some(address) = zookeeper {
        let connect = format!("zookeeper.connect={address}/conform-{}", std::process::id());
        return on_nodes(suite, options, &wanted, &[SETTINGS, &[&connect]].concat());
    }
    let (of_clusters, of_brokers): (Vec<&str>, Vec<&str>) =
        wanted.into_iter().partition(|name| name.starts_with("cluster/"));
    if let Some(controller) = controller {
        let mut nodes = Nodes::start_mixed(&[SETTINGS, MIXED_SETTINGS].concat(), controller)?;
        // A case that breaks nodes can move the controller, so each of those is a batch of its own.
        let batches: Vec<&[&str]> = [&of_brokers[..]].into_iter().chain(of_clusters.chunks(1)).collect();
        let outcome = on_mixed(&nodes, controller, &batches, || suite_on(&nodes, suite, options));
        return outcome.map_err(|why| {
            nodes.keep();
            format!("{why}\nthe nodes' logs are kept in {}", nodes.directory().display())
        });
    }
    let broker = Broker::start(SETTINGS);
    let mut command = Command::new(suite);
    command.args(["--bootstrap", &broker.bootstrap()]).args(options);
    only(command, &of_brokers).map_err(|why| format!("{why}; the broker's log ends with\n{}", broker.log_tail()))?;
    drop(broker);
    on_nodes(suite, options, &of_clusters, SETTINGS)
}

/// Runs cases on three nodes, such as those that break brokers.
fn on_nodes(suite: &str, options: &[String], names: &[&str], settings: &[&str]) -> Result<(), String> {
    if names.is_empty() {
        return Ok(());
    }
    let nodes = Nodes::start(settings)?;
    only(suite_on(&nodes, suite, options)?, names)
}

/// Starts each batch of cases under this kind of controller. The first batch must also end under it.
fn on_mixed(
    nodes: &Nodes,
    controller: Implementation,
    batches: &[&[&str]],
    suite: impl Fn() -> Result<Command, String>,
) -> Result<(), String> {
    let mut failures = Vec::new();
    for (index, names) in batches.iter().enumerate().filter(|(_, names)| !names.is_empty()) {
        let epoch = nodes.elect(controller)?;
        failures.extend(only(suite()?, names).err());
        if index == 0 && nodes.wait_in_sync()?.1 != epoch {
            failures.push("the quorum held an election although no node was stopped".to_owned());
        }
    }
    failures.extend(nodes.check_logs().err());
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

fn suite_on(nodes: &Nodes, suite: &str, options: &[String]) -> Result<Command, String> {
    let own = std::env::current_exe().map_err(|error| error.to_string())?;
    let ctl = format!("{} ctl {}", own.display(), nodes.directory().display());
    let mut command = Command::new(suite);
    command.args(["--bootstrap", &nodes.bootstrap(), "--nodes", &nodes.names(), "--ctl", &ctl]).args(options);
    Ok(command)
}

fn only(mut command: Command, names: &[&str]) -> Result<(), String> {
    for name in names {
        command.args(["--only", name]);
    }
    let status = command.status().map_err(|error| format!("cannot start {command:?}: {error}"))?;
    if status.success() { Ok(()) } else { Err("the suite failed".to_owned()) }
}

/// The patterns of `not-yet.txt`. A line without a reason is an error.
fn not_yet() -> Result<Vec<String>, String> {
    let path = crate::home().join("not-yet.txt");
    let text = std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    let lines = text.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
    lines
        .map(|line| match line.split_once(' ') {
            Some((pattern, reason)) if !reason.trim().is_empty() => Ok(pattern.to_owned()),
            _ => Err(format!("{}: {line:?} gives no reason", path.display())),
        })
        .collect()
}

/// Whether `name` equals the pattern, or has its prefix if the pattern ends in `*`.
fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::{matches, not_yet};

    #[test]
    fn every_exclusion_has_a_reason() {
        let patterns = not_yet().expect("the file is whole");
        assert_eq!(patterns, [""; 0], "no case is excluded");
    }

    #[test]
    fn a_pattern_is_a_name_or_a_prefix() {
        assert!(matches("kcat/group", "kcat/group") && matches("kcat/*", "kcat/group"));
        assert!(!matches("kcat/", "kcat/group") && !matches("franz/*", "kcat/group"));
    }
}
