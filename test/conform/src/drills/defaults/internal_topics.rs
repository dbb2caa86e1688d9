//! No client deletes the cluster's own topics, or adds partitions to them.

use super::LOCAL;
use super::checks::{Checks, Promise};
use crate::drills::network::Machine;
use crate::drills::network::clients::{CLIENTS, Task};
use crate::drills::{Outcome, ensure};

/// Needs a node on this machine at which a group has committed.
pub fn check(machine: Machine, checks: &Checks) -> Outcome {
    machine.run(r#"echo '"string"' | vltava schema register names-value - --format avro"#)?;
    for topic in ["__consumer_offsets", "_schemas"] {
        let before = identity(machine, topic)?;
        // Each asks for more, so that no request fails because an earlier one has succeeded.
        for (client, total) in CLIENTS.into_iter().zip(before.1 + 1..) {
            let outcome = check_refused(machine, &client.line(LOCAL, Task::AddPartitions { topic, total }), topic);
            checks.add(Promise::InternalTopics, format!("adding partitions to {topic}, {client}"), outcome);
        }
        let request =
            format!(r#"--json '{{"topic":"{topic}","confirm":"{topic}"}}' localhost:19092/api/v1/topic/delete"#);
        let console = ("console".to_owned(), format!("curl --silent --fail-with-body {request}"));
        let clients = CLIENTS.map(|client| (client.to_string(), client.line(LOCAL, Task::Delete { topic })));
        for (client, line) in [console].into_iter().chain(clients) {
            checks.add(
                Promise::InternalTopics,
                format!("deleting {topic}, {client}"),
                check_refused(machine, &line, topic),
            );
        }
        let is_unchanged = identity(machine, topic).is_ok_and(|after| after == before);
        checks.add(Promise::InternalTopics, topic, ensure(is_unchanged, "it has changed, or is gone"));
    }
    Ok(())
}

/// A client that cannot connect fails too, but its message does not name the topic.
fn check_refused(machine: Machine, line: &str, topic: &str) -> Outcome {
    let (succeeded, output) = machine.attempt(line)?;
    ensure(!succeeded, "it succeeded")?;
    // librdkafka's version of DeleteTopics has no message.
    let is_refused = output.contains(topic) || output.contains("TOPIC_DELETION_DISABLED");
    ensure(is_refused, format!("it failed for another reason: {}", output.lines().last().unwrap_or_default()))
}

/// The topic's id and partition count.
fn identity(machine: Machine, topic: &str) -> Outcome<(String, usize)> {
    let described = &machine.json(&format!("vltava topic describe {topic}"))?;
    let (id, partitions) = (described["id"].as_str(), described["partitions"].as_array());
    Ok((id.ok_or("the topic has no id")?.to_owned(), partitions.ok_or("the topic has no partitions")?.len()))
}
