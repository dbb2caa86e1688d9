//! Gathers the brokers' own state for the shared diagnosis rules, and formats their findings.

use crate::call::Call;
use operations::diagnosis::{Cluster, Evidence, Finding, Issue, diagnose};
use serde_json::{Value, json};
use vltava_client::NodeId;

/// The local broker also has those that the Kafka protocol does not expose.
pub async fn issues(call: &Call, id: NodeId) -> Option<Vec<Issue>> {
    if let Some(local) = call.console.options.node.as_ref().filter(|local| local.id() == id.0) {
        let issue = |it: crate::HealthIssue| Issue { kind: it.kind.into(), text: it.text, is_failure: it.is_failure };
        return Some(local.health_issues().await.into_iter().map(issue).collect());
    }
    Some(call.with_short_timeout(call.client().health_issues(id)).await.ok()?.into_iter().map(Issue::from).collect())
}

pub fn json(cluster: Cluster) -> Value {
    let sentence =
        |text: &str| String::from_iter(text.chars().take(1).flat_map(char::to_uppercase).chain(text.chars().skip(1)));
    let finding = |it: Finding| {
        json!({ "severity": if it.is_problem { "problem" } else { "warning" },
            "title": sentence(&format!("{} {}", it.about, it.state)), "cause": it.what,
            "effects": it.effects, "remedy": sentence(&it.fix.unwrap_or_default()) })
    };
    diagnose(&Evidence { cluster: Some(cluster), ..Evidence::default() }).into_iter().map(finding).collect()
}
