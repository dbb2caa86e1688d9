//! Holds a record back until its schema is here. After a failover, nobody could read it otherwise.
//!
//! A schema is registered before it is used. So a copy of the registry *covers* the offsets that the source had when that copy
//! began, and those batches pass unread. A later batch passes if it names only known schemas, and otherwise waits for the next copy.
//! Binary data may look like a schema id, so an id that a copy has covered counts as known even if the registry lacks it.
//!
//! The registry is copied up to once a second. If that fails, the partition reports it, and a failover counts its
//! waiting records as lost. Other partitions continue, and `vltava mirror alter --no-schemas` copies without schemas
//! meanwhile.

use super::Context;
use crate::peer::Peer;
use crate::requests::Query;
use crate::worker::{UNKNOWN_QUERY, supervising_broker};
use crate::{Error, Result, SchemaId, SchemaIds, schemas};
use client::Target;
use client::admin::AdminRequest;
use record::Header;
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::rc::Rc;
use types::{Instant, Offset};

const TICK_MS: u64 = 50;
const RETRY_MS: u64 = 1_000;
const TIMEOUT_MS: u64 = 20_000;
/// How often a backlog is covered, so that it need not be decompressed.
const BACKLOG_INTERVAL_MS: u64 = 5_000;
const KNOWN_MAX: usize = 256;
const PLAIN_BYTES_MAX: usize = 64 << 20;
const ID_HEADERS: [&[u8]; 2] = [b"__key_schema_id", b"__value_schema_id"];

#[derive(Default)]
pub(super) struct SchemaGate {
    covered: Offset,
    known: BTreeSet<SchemaId>,
    held: Option<Held>,
}

/// The batch that waits.
struct Held {
    end: Offset,
    /// Empty if it is unreadable or names too many.
    unknown: BTreeSet<SchemaId>,
}

impl SchemaGate {
    pub fn is_holding(&self) -> bool {
        self.held.is_some()
    }

    /// Another leader of the source may have other records at the covered offsets.
    pub fn reset(&mut self) {
        (self.covered, self.held) = (Offset::ZERO, None);
    }

    pub fn admits(&mut self, header: &Header, batch: &[u8]) -> bool {
        if header.next_offset() > self.covered && header.record_count > 0 && !header.attributes.is_control() {
            let unknown = self.unknown_ids(batch);
            if unknown.as_ref().is_none_or(|ids| !ids.is_empty()) {
                self.held = Some(Held { end: header.next_offset(), unknown: unknown.unwrap_or_default() });
            }
        }
        !self.is_holding()
    }

    fn unknown_ids(&self, batch: &[u8]) -> Option<BTreeSet<SchemaId>> {
        let (mut records, mut unknown) = (record::records(batch, PLAIN_BYTES_MAX).ok()?, BTreeSet::new());
        while let Some(record) = records.next_record().ok()? {
            let prefixes = [record.key, record.value].into_iter().flatten().filter_map(prefixed_id);
            let headers = record.headers.filter(|(name, _)| ID_HEADERS.contains(name));
            let ids = prefixes.chain(headers.filter_map(|(_, value)| header_id(value?)));
            unknown.extend(ids.filter(|id| !self.known.contains(id)));
            if unknown.len() > KNOWN_MAX {
                return None;
            }
        }
        Some(unknown)
    }

    pub fn cover(&mut self, end: Offset) {
        self.covered = self.covered.max(end);
        self.release_if(|held| held.end <= end);
    }

    /// Takes the schemas that this cluster has for the topic.
    pub fn offer(&mut self, stored: &BTreeSet<SchemaId>) {
        self.release_if(|held| !held.unknown.is_empty() && held.unknown.is_subset(stored));
    }

    fn release_if(&mut self, may_pass: impl Fn(&mut Held) -> bool) {
        let Some(Held { end, unknown }) = self.held.take_if(may_pass) else { return };
        if self.known.len() + unknown.len() > KNOWN_MAX {
            self.known.clear();
        }
        self.known.extend(unknown);
        self.covered = self.covered.max(end);
    }
}

/// Registries count from 1, so the leading zeros of a small number are no id.
fn prefixed_id(bytes: &[u8]) -> Option<SchemaId> {
    let id = i32::from_be_bytes(*bytes.strip_prefix(&[0])?.first_chunk()?);
    (id > 0).then_some(SchemaId::Id(id))
}

fn header_id(bytes: &[u8]) -> Option<SchemaId> {
    prefixed_id(bytes).or_else(|| Some(SchemaId::Guid(*bytes.strip_prefix(&[1])?.first_chunk()?)))
}

/// Releases the batches whose schemas are already here. It needs nothing from the source's registry, which may hang.
pub(super) async fn look_up(context: Rc<Context>) {
    let local = context.local.sibling();
    loop {
        context.host.sleep(TICK_MS).await;
        let holding = context.select(|it| it.schemas.is_holding());
        let topics = Vec::from_iter(BTreeSet::from_iter(holding.iter().map(|it| it.borrow().name.0.to_string())));
        if topics.is_empty() {
            continue;
        }
        let stored: SchemaIds = ask(&local, Query::SchemaIds { topics }).await.unwrap_or_default();
        for member in &holding {
            let partition = &mut *member.borrow_mut();
            stored.get(partition.name.0.as_str()).into_iter().for_each(|ids| partition.schemas.offer(ids));
        }
        if holding.iter().any(|it| it.borrow().schemas.is_holding()) {
            context.host.sleep(RETRY_MS).await;
        }
    }
}

/// Has the registry copied whenever a batch waits for that.
pub(super) async fn request_copies(context: Rc<Context>) {
    let local = context.local.sibling();
    let (host, mut backlog_due) = (&context.host, Instant(0));
    loop {
        host.sleep(TICK_MS).await;
        let now = host.now();
        let due = context.select(|it| {
            let has_backlog = it.is_behind(now.wall) && it.source_end > Some(it.schemas.covered);
            it.schemas.is_holding() || now.at >= backlog_due && has_backlog
        });
        if due.is_empty() {
            continue;
        }
        backlog_due = now.at.plus_ms(BACKLOG_INTERVAL_MS);
        let all = context.select(|_| true);
        let ends = Vec::from_iter(all.iter().map(|it| it.borrow().source_end.unwrap_or_default()));
        let copied = match ask(&local, Query::CopySchemas { link: context.link.to_string() }).await {
            // That broker runs an earlier release.
            Err(error) if error.message == UNKNOWN_QUERY => schemas::copy(&**host, &context.spec).await,
            copied => copied,
        };
        match copied {
            Ok(()) => all.iter().zip(ends).for_each(|(it, end)| it.borrow_mut().schemas.cover(end)),
            Err(error) => {
                due.iter().for_each(|it| it.borrow_mut().await_schema(now.at, &error));
                host.sleep(RETRY_MS).await;
            }
        }
    }
}

/// One broker writes the schemas, so that an older listing never replaces a newer one.
async fn ask<T: DeserializeOwned>(local: &Peer, query: Query) -> Result<T> {
    let node = supervising_broker(&local.host.image()).ok_or(Error::from("no broker is available".to_owned()))?;
    let query = query.expecting::<T>();
    Ok(query.read(local.call(Target::Node(node), query.request(), TIMEOUT_MS).await?)?)
}
