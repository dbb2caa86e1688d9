//! Writes audit events as JSON lines, to a file or to the broker's log.
//!
//! One thread writes for all shards. They block when its queue is full, because a log with gaps cannot show that
//! something did not happen.
//!
//! Every line has `time_ms`, `principal`, `host`, `client` and one of these as `event`:
//!
//! - `request`: an authorized change when it starts, with `changes` and `dry_run`; every denied change; the first of
//!   other identical denials; and, with `access`, a principal's first read or write of a resource.
//! - `result`: the response to a change, with the same `correlation_id`. `results` has Kafka's `error` for each entry,
//!   and the ACLs that a filter deleted. A topic that is created automatically has none, and a change to one's own
//!   delegation tokens has nothing else.
//! - `login`: a SASL authentication or, with the `mechanism` `SSL`, a client certificate or a failed handshake. The
//!   schema registry's have the `client` `vltava-schema-registry`.
//! - `console`: a change, sign-in, denial or read of records in the web console, with the browser's address as `host`,
//!   the API call as `request`, and its HTTP `status`. A stream that fails has a second one. The call also causes the
//!   usual events, with the console's address.
//! - `schema-registry`: a change or denial there, with the subject as `name`, the method and path as `request`, and its
//!   HTTP `status`.
//!
//! The active controller records changes to the metadata. The node that receives a request records its log levels, and
//! the broker configs that it rejects.

use crate::observability::logging::escape_controls;
use crate::runtime::{clock, executor};
use crate::storage::disk::modes;
use broker::{AuditAction, AuditDetails, AuditEvent, AuditField};
use serde_json::{Value, json};
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// The capacity of the queue, in slots.
const WAITING_MAX: usize = 10_000;
/// An event takes one more slot for each multiple of this size, which bounds the queue in bytes too.
const SLOT_BYTES: usize = 1024;
/// The most events that are written with one call.
const EVENTS_PER_WRITE: usize = 256;

/// A handle to the audit log.
#[derive(Clone, Debug, Default)]
pub enum Audit {
    #[default]
    Nowhere,
    OwnLog,
    File(SyncSender<Vec<u8>>),
}

impl Audit {
    /// Opens the target that `vltava.audit.log` names.
    pub fn open(log: &str) -> Result<Audit, String> {
        match log {
            "" | "none" => Ok(Audit::Nowhere),
            "log" => Ok(Audit::OwnLog),
            path => {
                let path = PathBuf::from(path);
                let file = open(&path).map_err(|error| format!("{}={}: {error}", broker::AUDIT_LOG, path.display()))?;
                let (sender, events) = sync_channel(WAITING_MAX);
                executor::spawn_thread("audit", move || write_all(&path, file, &events))?;
                Ok(Audit::File(sender))
            }
        }
    }

    pub fn note(&self, event: &AuditEvent) {
        self.write(|| line(event));
    }

    /// For an event that is not a Kafka request.
    pub fn note_object(&self, mut event: Value) {
        event["time_ms"] = clock::wall().0.into();
        self.write(|| escape_controls(&event.to_string(), &[]));
    }

    fn write(&self, line: impl FnOnce() -> String) {
        match self {
            Audit::Nowhere => {}
            Audit::OwnLog => tracing::info!(target: "audit", "{}", line()),
            Audit::File(sender) => {
                let mut line = line().into_bytes();
                line.push(b'\n');
                // The send result is ignored, because the writer thread lives as long as the process.
                let padding = std::iter::repeat_n(Vec::new(), line.len() / SLOT_BYTES);
                let _ = padding.chain([line]).try_for_each(|slot| sender.send(slot));
            }
        }
    }
}

fn open(path: &Path) -> std::io::Result<File> {
    let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path)?;
    modes::restrict(path);
    Ok(file)
}

fn write_all(path: &Path, mut file: File, events: &Receiver<Vec<u8>>) {
    while let Ok(mut lines) = events.recv() {
        (1..EVENTS_PER_WRITE).map_while(|_| events.try_recv().ok()).for_each(|line| lines.extend(line));
        // The file may have been rotated.
        let is_same = |at_path: std::fs::Metadata| file.metadata().is_ok_and(|ours| ours.ino() == at_path.ino());
        if !std::fs::metadata(path).is_ok_and(is_same)
            && let Ok(new) = open(path)
        {
            file = new;
        }
        if let Err(error) = file.write_all(&lines) {
            let lines = String::from_utf8_lossy(&lines);
            tracing::error!("failed to write to the audit log {} ({error}); affected events: {lines}", path.display());
        }
    }
}

fn line(event: &AuditEvent) -> String {
    let mut line = json!({
        "time_ms": clock::wall().0,
        "principal": event.principal.as_str(),
        "host": event.host.as_str(),
        "client": event.client.as_deref(),
    });
    let details = match &event.deed {
        AuditAction::Login { mechanism, refused } => {
            line["event"] = "login".into();
            line["mechanism"] = (*mechanism).into();
            line["allowed"] = refused.is_none().into();
            line["reason"] = refused.as_deref().into();
            None
        }
        AuditAction::Act { request, operation, resource, name, is_allowed, details } => {
            line["event"] = "request".into();
            line["request"] = format!("{request:?}").into();
            line["operation"] = operation.name().into();
            line["resource"] = resource.name().into();
            line["name"] = name.as_deref().into();
            line["allowed"] = (*is_allowed).into();
            details.as_ref().map(|details| ("changes", details))
        }
        AuditAction::Result { request, details } => {
            line["event"] = "result".into();
            line["request"] = format!("{request:?}").into();
            Some(("results", details))
        }
    };
    let mut line = line.to_string();
    if let Some((key, details)) = details {
        append_details(&mut line, key, details);
    }
    escape_controls(&line, &[])
}

/// Adds to an encoded object item by item: a tree of all items would take many times the memory of the request.
fn append_details(object: &mut String, key: &str, details: &AuditDetails) {
    let AuditDetails { correlation_id, is_dry_run, items } = details;
    object.pop();
    object.push_str(&format!(r#","correlation_id":{correlation_id},"dry_run":{is_dry_run},"{key}":["#));
    for (index, item) in items.iter().enumerate() {
        let item: Value = item.iter().map(|(name, field)| (*name, value(field))).collect();
        object.push_str(&format!("{}{item}", if index == 0 { "" } else { "," }));
    }
    object.push_str("]}");
}

fn value(field: &AuditField) -> Value {
    match field {
        AuditField::Null => Value::Null,
        AuditField::Text(text) => text.as_str().into(),
        AuditField::Number(number) => (*number).into(),
        AuditField::Numbers(numbers) => numbers.as_slice().into(),
        AuditField::Error(code) => format!("{code:?}").into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use broker::acl::{Operation, ResourceType};
    use std::time::{Duration, Instant};

    #[test]
    fn events_are_escaped_json_lines_and_survive_rotation() {
        let path = std::env::temp_dir().join(format!("vltava-audit-{}", std::process::id()));
        let audit = Audit::open(&path.display().to_string()).expect("it can be written");
        let act = |name: &'static str| AuditEvent {
            principal: "User:al\"ice\n".into(),
            host: "10.0.0.7".into(),
            client: None,
            deed: AuditAction::Act {
                request: broker::ApiKey::CreateTopics,
                operation: Operation::Create,
                resource: ResourceType::Topic,
                name: Some(name.into()),
                is_allowed: false,
                details: None,
            },
        };
        let read = |lines: usize| {
            let end = Instant::now() + Duration::from_secs(10);
            loop {
                let text = std::fs::read_to_string(&path).unwrap_or_default();
                if text.lines().count() == lines {
                    return text;
                }
                assert!(Instant::now() < end, "{text}");
                std::thread::sleep(Duration::from_millis(5));
            }
        };
        audit.note(&act("one"));
        let text = read(1);
        let line: Value = serde_json::from_str(text.trim_end()).expect("it is JSON");
        assert_eq!((&line["principal"], &line["name"]), (&json!("User:al\"ice\n"), &json!("one")));
        std::fs::remove_file(&path).expect("it is there");
        audit.note(&act("two"));
        assert!(read(1).contains("two"), "a rotated log is reopened");
        std::fs::remove_file(&path).expect("it is there");
        assert!(Audit::open("/nowhere/at/all").is_err_and(|why| why.contains("vltava.audit.log=/nowhere")));
    }
}
