//! Kafka's checks of a dynamic TLS change, which keep it from cutting off clients or other brokers.
//!
//! The certificate must keep its subject and alternative names, unless `ssl.allow.dn.changes` or
//! `ssl.allow.san.changes` is set. On the inter-broker listener, the current and the new settings must complete a
//! handshake in both directions. Unlike Kafka, this is skipped if the current settings already fail, so that an expired
//! certificate can be replaced.

use super::self_test::handshake;
use super::{Client, Server};
use vltava_client::stores::Certificate;

pub(super) const ALLOW_DN_CHANGES: &str = "ssl.allow.dn.changes";
pub(super) const ALLOW_SAN_CHANGES: &str = "ssl.allow.san.changes";

/// The subject is the broker's principal, and clients connect to the alternative names: both have to stay.
pub fn check_names(old: &Server, new: &Server) -> Result<(), String> {
    let (before, after) = (old.loaded.now(), new.loaded.now());
    let [before, after] =
        [&before, &after].map(|loaded| loaded.leaves.iter().filter_map(Certificate::read).collect::<Vec<_>>());
    let [old_subjects, new_subjects] = [&before, &after].map(|leaves| {
        let mut subjects: Vec<String> = leaves.iter().filter_map(Certificate::subject).collect();
        subjects.sort_by_key(|subject| subject.to_lowercase());
        subjects.join("; ")
    });
    if !new.allows_dn_changes && old_subjects.to_lowercase() != new_subjects.to_lowercase() {
        return Err(format!(
            "the new key store changes the distinguished name from {old_subjects} to {new_subjects}: keep it, or start the \
             broker with {ALLOW_DN_CHANGES}=true"
        ));
    }
    let kept: Vec<String> = after.iter().flat_map(Certificate::alternative_names).collect();
    match before.iter().flat_map(Certificate::alternative_names).find(|name| !kept.contains(name)) {
        Some(name) if !new.allows_san_changes => Err(format!(
            "the new key store lacks the subject alternative name {name}: keep it, or start the broker with \
             {ALLOW_SAN_CHANGES}=true"
        )),
        _ => Ok(()),
    }
}

/// Brokers change one at a time, so the old and the new settings have to connect to each other in both directions.
pub fn check_inter_broker(old: (&Client, &Server), new: (&Client, &Server)) -> Result<(), String> {
    let connect = |client: &Client, server| handshake(client.probe(), server, "broker").map(drop);
    // Settings that fail already, for example with an expired certificate, must not block their replacement.
    if connect(old.0, old.1).is_err() {
        return Ok(());
    }
    let pairs = [(new.0, old.1, "new", "current"), (old.0, new.1, "current", "new")];
    pairs.into_iter().try_for_each(|(client, server, from, to)| {
        connect(client, server).map_err(|why| {
            format!(
                "a broker with the {from} TLS settings could not connect to one with the {to} settings: {why}. To change \
                 the CA, trust both CAs on every broker, then replace the key stores, then remove the old CA"
            )
        })
    })
}
