//! Gives some clusters more brokers and shards, and fetch sessions that divide under the simulator's light load.

use crate::scenario::Kind;
use types::Rng;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shape {
    pub brokers: Option<usize>,
    /// Of each broker.
    pub shards: Option<u16>,
    response_bytes_max: Option<u64>,
}

impl Shape {
    /// It takes no draw from `rng`. Large shapes are rare, because they take long.
    pub fn draw(rng: &Rng, kind: Kind) -> Shape {
        let rng = &mut Rng::new(rng.clone().next_u64().rotate_left(29));
        let (brokers, shards) = match rng.below(200) {
            0 => (Some(30), Some(2)),
            1..3 => (None, Some(64)),
            3..6 => (Some(12), Some(4)),
            6..12 => (Some(8), Some(8)),
            12..18 => (None, Some(16)),
            18..36 => (None, Some(5)),
            _ => (None, None),
        };
        let response_bytes_max = rng.one_in(3).then(|| 16_384 << rng.below(4));
        // A single shard has no messages from others.
        let several = (kind == Kind::Backlog).then(|| 2 + u16::try_from(rng.below(3)).expect("small"));
        Shape { brokers, shards: shards.or(several), response_bytes_max }
    }

    pub fn setting(self) -> Option<(&'static str, String)> {
        self.response_bytes_max.map(|bytes| ("replica.fetch.response.max.bytes", bytes.to_string()))
    }
}
