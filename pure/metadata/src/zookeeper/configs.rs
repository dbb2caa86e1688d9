//! The znodes under `/config`: dynamic configs, quotas and SCRAM credentials.

use super::tree::{Tree, children, read_json};
use crate::config::ResourceKind;
use crate::generated::{Record, UserScramCredentialRecord};
use crate::quotas;
use crate::snapshot::config_record;
use crate::users::parse_credential;
use base64ct::{Base64, Encoding};
use bytes::Bytes;
use types::Text;

/// The znode name of a default entity.
const DEFAULT: &str = "<default>";

pub(super) fn import_configs(tree: &Tree, records: &mut Vec<Record>) -> Result<(), String> {
    for (parent, kind) in [("topics", ResourceKind::Topic), ("brokers", ResourceKind::Broker)] {
        for (name, _) in children(tree, &format!("/config/{parent}")) {
            let resource = if name == DEFAULT { Text::default() } else { unescaped(name) };
            for (setting, value) in values(tree, &format!("/config/{parent}/{name}"))? {
                records.push(config_record(kind, &resource, &setting, Some(&value)));
            }
        }
    }
    Ok(())
}

/// Imports the quotas of users, client ids and IP addresses, and users' SCRAM credentials.
pub(super) fn import_quotas_and_credentials(tree: &Tree, records: &mut Vec<Record>) -> Result<(), String> {
    let part = |kind: &'static str, name: &str| (Text::from_static(kind), (name != DEFAULT).then(|| unescaped(name)));
    let mut found = Vec::new();
    for (parent, kind) in [("users", "user"), ("clients", "client-id"), ("ips", "ip")] {
        for (name, _) in children(tree, &format!("/config/{parent}")) {
            let path = format!("/config/{parent}/{name}");
            for (client, _) in children(tree, &format!("{path}/clients")) {
                let entity = vec![part("user", name), part("client-id", client)];
                found.push((entity, values(tree, &format!("{path}/clients/{client}"))?));
            }
            found.push((vec![part(kind, name)], values(tree, &path)?));
        }
    }
    for (entity, set) in found {
        for (key, value) in set {
            if key == "SCRAM-SHA-256" || key == "SCRAM-SHA-512" {
                let name = entity[0].1.clone().unwrap_or_default();
                let credential = parse_credential(&name, &key, &value)
                    .ok_or_else(|| format!("the SCRAM credential of user {name} in ZooKeeper is malformed"))?;
                records.push(Record::UserScramCredential(credential));
                continue;
            }
            let limit: f64 =
                value.parse().map_err(|_| format!("the quota {key}={value} in ZooKeeper is not a number"))?;
            records.push(quotas::record(&entity, &key, Some(limit)));
        }
    }
    Ok(())
}

/// The configs in a znode under `/config`.
fn values(tree: &Tree, path: &str) -> Result<Vec<(Text, Text)>, String> {
    let known = read_json(tree, path)?;
    let set = known["config"].as_object().into_iter().flatten();
    Ok(set.filter_map(|(name, value)| Some((Text::from(name.as_str()), Text::from(value.as_str()?)))).collect())
}

/// Formats a credential as its config name and value. The inverse of `parse_credential`.
#[must_use]
pub fn stored_password(known: &UserScramCredentialRecord) -> (&'static str, String) {
    let name = if known.mechanism == crate::users::SCRAM_SHA_512 { "SCRAM-SHA-512" } else { "SCRAM-SHA-256" };
    let text = |bytes: &Bytes| Base64::encode_string(bytes);
    let (salt, stored, server) = (text(&known.salt), text(&known.stored_key), text(&known.server_key));
    (name, format!("salt={salt},stored_key={stored},server_key={server},iterations={}", known.iterations))
}

/// Decodes a percent-encoded user name or client id.
pub(super) fn unescaped(name: &str) -> Text {
    let (mut bytes, mut rest) = (Vec::new(), name.as_bytes());
    while let [first, after @ ..] = rest {
        let code = after.get(..2).and_then(|digits| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok());
        (rest, _) = match (first, code) {
            (b'%', Some(code)) => (&after[2..], bytes.push(code)),
            _ => (after, bytes.push(*first)),
        };
    }
    Text::from(String::from_utf8_lossy(&bytes).into_owned())
}

/// The reverse of `unescaped`.
#[must_use]
pub fn escaped(name: &str) -> String {
    let one = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => char::from(byte).to_string(),
        other => format!("%{other:02X}"),
    };
    name.bytes().map(one).collect()
}
