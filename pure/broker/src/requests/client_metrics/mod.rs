//! The latest metrics of each client that pushes them to this shard (KIP-714), bounded in series and bytes.

mod otlp;
mod series;
#[cfg(test)]
mod tests;

pub use series::{CLIENT_LABELS, decode};

use crate::context::Context;
use crate::interface::metrics::ClientMetrics;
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

    fn with_room(free: Size) -> PushedMetrics {
        PushedMetrics { clients: BTreeMap::new(), free, dropped: 0 }
    }

    /// Replaces a client's metrics. Those that do not fit are dropped, so that no client displaces another.
    pub fn store(&mut self, now: Instant, Push { client, principal, interval_ms }: Push<'_>, decoded: Decoded) {
        let key = (label_value(principal), client.instance_id);
        if let Some(replaced) = self.clients.remove(&key) {
            self.free.add(replaced.size);
        }
        let id = client.instance_id.to_string();
        let labels = [&client.client_id, id.as_str(), &client.software_name, &client.software_version, principal]
            .map(label_value);
        // The client's labels are stored once, but the page repeats them for each series.
        let client_bytes: usize = labels.iter().map(|value| value.len() + OVERHEAD_BYTES).sum();
        let (mut series, mut size) = (decoded.series, Size::default());
        self.dropped += decoded.dropped;
        series.retain(|one| {
            let label_bytes = one.labels.iter().map(|(name, value)| name.len() + value.len() + OVERHEAD_BYTES);
            let bytes = client_bytes + one.name.len() + OVERHEAD_BYTES + label_bytes.sum::<usize>();
            let fits = self.free.series > 0 && bytes <= self.free.bytes;
            if fits {
                self.free = Size { series: self.free.series - 1, bytes: self.free.bytes - bytes };
                size.add(Size { series: 1, bytes });
            }
            self.dropped += u64::from(!fits);
            fits
        });
        if !series.is_empty() {
            series.shrink_to_fit();
            let metrics = Arc::new(ClientMetrics { labels, pushed_at: now, series });
            let until = now.plus_ms((INTERVALS_KEPT * interval_ms).max(KEPT_MS_MIN));
            self.clients.insert(key, Entry { metrics, size, until });
        }
    }

    pub fn expire(&mut self, now: Instant) {
        for (_, gone) in self.clients.extract_if(.., |_, entry| entry.until <= now) {
            self.free.add(gone.size);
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
    fn add(&mut self, other: Size) {
        self.series += other.series;
        self.bytes += other.bytes;
    }
}
