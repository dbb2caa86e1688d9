//! Formats the probes and the findings. Every line is escaped as a whole, so no text from the cluster can start another.

use operations::diagnosis::{Evidence, Fault, Finding, Probe};
use serde_json::{Value, json};
use terminal::table::{Table, printable};

pub fn cluster_id(evidence: &Evidence) -> Option<&str> {
    evidence.cluster.as_ref()?.metadata.cluster_id.as_deref()
}

pub fn text(evidence: &Evidence, findings: &[Finding]) -> String {
    let mut table = Table::new("target, address, >dns, >connect, >response, result");
    let rows = evidence.bootstrap.iter().map(|probe| ("bootstrap".to_owned(), probe));
    let rows = rows.chain(evidence.voters.iter().map(|probe| ("voter".to_owned(), probe)));
    for (target, probe) in rows.chain(evidence.brokers.iter().map(|(node, probe)| (format!("broker {node}"), probe))) {
        let [name, connect, response] =
            timings_ms(probe).map(|ms| ms.map_or("-".to_owned(), |ms| format!("{ms:.1} ms")));
        table.row(json!([target, probe.address(), name, connect, response, result(probe).0]));
    }
    let mut lines = Vec::from_iter(findings.is_empty().then(|| "no problems found".to_owned()));
    for it in findings {
        let mark = if it.is_problem { "PROBLEM  " } else { "note  " };
        let lead = " ".repeat(mark.len());
        lines.push(format!("{mark}{}: {}", it.about, it.what));
        lines.extend(it.effects.iter().map(|effect| format!("{lead}- {effect}")));
        lines.extend(it.setting.map(|setting| format!("{lead}setting: {setting}")));
        lines.extend(it.fix.iter().map(|fix| format!("{lead}fix: {fix}")));
    }
    let head = cluster_id(evidence).map(|id| format!("cluster {}\n\n", printable(id))).unwrap_or_default();
    format!("{head}{table}\n{}", String::from_iter(lines.iter().map(|line| printable(line) + "\n")))
}

pub fn json(evidence: &Evidence, findings: &[Finding]) -> Value {
    let brokers = evidence.brokers.iter().map(|(node, probe)| {
        let mut value = probe_json(probe);
        value["broker"] = json!(node.0);
        value
    });
    let finding = |it: &Finding| {
        json!({ "weight": if it.is_problem { "problem" } else { "note" }, "about": it.about, "what": it.what,
            "effects": it.effects, "setting": it.setting, "fix": it.fix })
    };
    json!({ "healthy": !findings.iter().any(|it| it.is_problem), "cluster": cluster_id(evidence),
        "bootstrap": evidence.bootstrap.iter().map(probe_json).collect::<Value>(),
        "brokers": brokers.collect::<Value>(), "findings": findings.iter().map(finding).collect::<Value>() })
}

fn probe_json(probe: &Probe) -> Value {
    let [name, connect, response] = timings_ms(probe);
    let dead = probe.dead.iter().map(|(address, cause)| json!({ "address": address, "error": cause }));
    json!({ "host": probe.host, "port": probe.port, "addresses": probe.addresses, "dead_addresses": dead.collect::<Value>(),
        "name_ms": name, "connect_ms": connect, "answer_ms": response, "cluster": probe.cluster_id.as_deref(),
        "result": result(probe).1, "error": probe.failure.as_ref().map(|(_, cause)| cause) })
}

fn timings_ms(probe: &Probe) -> [Option<f64>; 3] {
    probe.took.map(|took| took.map(|took| took.as_secs_f64() * 1000.0))
}

/// For the table, and for JSON. Scripts depend on the latter.
fn result(probe: &Probe) -> (&'static str, &'static str) {
    match probe.fault() {
        None => ("ok", "ok"),
        Some(Fault::Name) => ("DNS failure", "name not found"),
        Some(Fault::Refused) => ("refused", "refused"),
        Some(Fault::Unreachable) => ("unreachable", "no answer"),
        Some(Fault::Protocol | Fault::Security) => ("protocol error", "not Kafka's protocol"),
        Some(Fault::Silent) => ("no response", "not Kafka's protocol"),
        Some(Fault::Denied) => ("authentication failed", "not let in"),
        Some(Fault::NoMetadata) => ("no metadata", "no metadata"),
        Some(Fault::OtherNode) => ("wrong node", "another node"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_of_a_finding_starts_a_line() {
        let id = || "a\nPROBLEM  forged\r\u{1b}[2K\u{2028}".to_owned();
        let finding = Finding { about: id(), what: id(), effects: vec![id()], fix: Some(id()), ..Finding::default() };
        let evidence = Evidence { bootstrap: vec![Probe { host: id(), ..Probe::default() }], ..Evidence::default() };
        let text = text(&evidence, &[finding]);
        assert!(text.lines().count() == 6 && !text.contains(['\r', '\u{1b}', '\u{2028}']), "{text}");
    }
}
