//! `kafka-leader-election`: preferred and unclean leader election.

use super::json_input::partitions;
use terminal::error::{CliError, all_done};
use terminal::kafka::arguments::Rule::*;
use terminal::kafka::arguments::{Arguments, Syntax, Tool};
use terminal::kafka::connection::admin;
use terminal::kafka::output::say;
use terminal::output::name;
use terminal::session::Session;
use vltava_client::{ErrorCode, PartitionIndex, Text};

pub const TOOL: Tool = Tool {
    name: "kafka-leader-election",
    about: "Run a preferred or unclean leader election",
    syntax: Syntax::Jopt,
    actions: "topic= all-topic-partitions path-to-json-file=",
    options: "election-type= partition= command-config|admin.config=",
    rules: &[Needs("partition", "topic")],
    run: |given| admin(given, run),
};

async fn run(given: &Arguments, session: &Session) -> Result<(), CliError> {
    let kind = given.need("election-type")?.to_uppercase();
    if kind != "PREFERRED" && kind != "UNCLEAN" {
        return Err(given.usage("--election-type must be preferred or unclean"));
    }
    let topic_partitions = match given.action() {
        "all-topic-partitions" => None,
        "topic" => Some(vec![(Text::from(given.need("topic")?), PartitionIndex(given.need_number("partition")?))]),
        option => Some(partitions(given, option, |_| Ok(()))?.into_keys().collect()),
    };
    let (mut elected, mut needless, mut failed) = (Vec::new(), Vec::new(), Vec::new());
    for (partition, result) in
        session.request("electing leaders", session.client.elect_leaders(kind == "UNCLEAN", topic_partitions)).await?
    {
        match &result {
            Ok(()) => elected.push(name(&partition)),
            Err(why) if why.code == ErrorCode::ELECTION_NOT_NEEDED => needless.push(name(&partition)),
            Err(_) => failed.push((partition, result)),
        }
    }
    if !elected.is_empty() {
        say(format!("Successfully completed leader election ({kind}) for partitions {}", elected.join(", ")))?;
    }
    if !needless.is_empty() {
        say(format!("Valid replica already elected for partitions {}", needless.join(", ")))?;
    }
    all_done("Error completing leader election", failed).map(drop)
}
