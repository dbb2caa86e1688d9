//! The latest metrics of each client that pushes them to this shard (KIP-714), bounded in series and bytes.

mod otlp;
mod series;
#[cfg(test)]
mod tests;

pub use series::{CLIENT_LABELS, decode};

use crate::context::Context;
use crate::interface::metrics::{ClientMetrics, ClientSeries};
use metadata::telemetry::Client;
use series::{Decoded, label_value};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{Instant, Uuid};

/// For the whole node. Each shard that serves clients gets an equal share.
const SERIES_MAX: usize = 50_000;
const BYTES_MAX: usize = 32 << 20;
/// The memory of a series or a label besides its text.
const OVERHEAD_BYTES: usize = 48;
/// A client is gone after this many missed pushes.
const INTERVALS_KEPT: u64 = 3;
/// Long enough for a scrape to see the last push of a client that closes.
const KEPT_MS_MIN: u64 = 60_000;

pub(crate) struct PushedMetrics {
    /// By principal and instance id. Clients choose the id, but cannot replace the metrics of another principal.
    clients: BTreeMap<(String, Uuid), Entry>,
    /// The sum of each principal's clients.
    used: BTreeMap<String, Size>,
    room: Size,
    free: Size,
    /// Points since the broker started.
    dropped: u64,
}

struct Entry {
    metrics: Arc<ClientMetrics>,
    size: Size,
    until: Instant,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Size {
    series: usize,
    bytes: usize,
}

/// The origin of a push.
pub(crate) struct Push<'a> {
    pub client: &'a Client,
    pub principal: &'a str,
    /// Until the client's next push, or 0 if it is closing.
    pub interval_ms: u64,
}

impl PushedMetrics {
    pub fn new(context: &Context) -> PushedMetrics {
        if context.is_control_shard() {
            return PushedMetrics::with_room(Size::default());
        }
        let shards = usize::from(context.node.data_shard_count());
        PushedMetrics::with_room(Size { series: SERIES_MAX / shards, bytes: BYTES_MAX / shards })
    }

    fn with_room(room: Size) -> PushedMetrics {
        PushedMetrics { clients: BTreeMap::new(), used: BTreeMap::new(), room, free: room, dropped: 0 }
    }

    /// Replaces a client's metrics. Those that do not fit are dropped, unless another principal has more than its share.
    pub fn store(&mut self, now: Instant, Push { client, principal, interval_ms }: Push<'_>, decoded: Decoded) {
        let key = (label_value(principal), client.instance_id);
        self.remove(&key);
        let id = client.instance_id.to_string();
        let labels = [&client.client_id, id.as_str(), &client.software_name, &client.software_version, principal]
            .map(label_value);
        // The client's labels are stored once, but the page repeats them for each series.
        let client_bytes: usize = labels.iter().map(|value| value.len() + OVERHEAD_BYTES).sum();
        let size_of = |one: &ClientSeries| {
            let label_bytes = one.labels.iter().map(|(name, value)| name.len() + value.len() + OVERHEAD_BYTES);
            Size { series: 1, bytes: client_bytes + one.name.len() + OVERHEAD_BYTES + label_bytes.sum::<usize>() }
        };
        let (mut series, mut size) = (decoded.series, Size::default());
        self.make_room(&key.0, series.iter().map(size_of).fold(Size::default(), Size::plus));
        self.dropped += decoded.dropped;
        series.retain(|one| {
            let grown = size.plus(size_of(one));
            let fits = grown.fits_in(self.free);
            if fits {
                size = grown;
            }
            self.dropped += u64::from(!fits);
            fits
        });
        if !series.is_empty() {
            series.shrink_to_fit();
            let metrics = Arc::new(ClientMetrics { labels, pushed_at: now, series });
            let until = now.plus_ms((INTERVALS_KEPT * interval_ms).max(KEPT_MS_MIN));
            let used = self.used.entry(key.0.clone()).or_default();
            (*used, self.free) = (used.plus(size), self.free.minus(size));
            self.clients.insert(key, Entry { metrics, size, until });
        }
    }

    /// Evicts clients of the largest principal for as long as it has more than this one would have. Its next pushes
    /// therefore cannot evict this one in turn, and a principal that is alone can use all the room.
    fn make_room(&mut self, principal: &str, wanted: Size) {
        let own = self.used.get(principal).copied().unwrap_or_default().plus(wanted).share_of(self.room);
        while !wanted.fits_in(self.free) {
            let largest = self.used.iter().max_by_key(|(_, used)| used.share_of(self.room));
            let Some((other, _)) = largest.filter(|(_, used)| used.share_of(self.room) > own) else { return };
            let first = self.clients.range((other.clone(), Uuid::ZERO)..).next();
            let key = first.expect("a principal that uses room has a client").0.clone();
            self.dropped += self.remove(&key).series as u64;
        }
    }

    /// Returns the room that it freed.
    fn remove(&mut self, key: &(String, Uuid)) -> Size {
        let Some(Entry { size, .. }) = self.clients.remove(key) else { return Size::default() };
        self.free = self.free.plus(size);
        let rest = self.used.remove(&key.0).expect("the client was counted").minus(size);
        self.used.extend((rest.series > 0).then(|| (key.0.clone(), rest)));
        size
    }

    pub fn expire(&mut self, now: Instant) {
        let gone = self.clients.iter().filter(|(_, entry)| entry.until <= now).map(|(key, _)| key.clone());
        for key in Vec::from_iter(gone) {
            self.remove(&key);
        }
    }

    pub fn metrics(&self) -> Vec<Arc<ClientMetrics>> {
        self.clients.values().map(|entry| entry.metrics.clone()).collect()
    }

    pub fn dropped(&self) -> u64 {
        self.dropped
    }
}

impl Size {
    fn plus(self, other: Size) -> Size {
        Size { series: self.series + other.series, bytes: self.bytes + other.bytes }
    }

    fn minus(self, other: Size) -> Size {
        Size { series: self.series - other.series, bytes: self.bytes - other.bytes }
    }

    fn fits_in(self, room: Size) -> bool {
        self.series <= room.series && self.bytes <= room.bytes
    }

    /// The larger of its shares of the series and of the bytes, times both limits.
    fn share_of(self, room: Size) -> u64 {
        (self.series as u64 * room.bytes as u64).max(self.bytes as u64 * room.series as u64)
    }
}
