//! What real sources do and Vltava does not, added to the responses that a link receives.

use types::{Instant, Rng};
use wire::{Request, Response};

/// Long enough for a link to probe, and to report the partition.
const SILENCE_MS_MAX: u64 = 16_000;

#[derive(Debug, Default)]
pub struct Quirks {
    /// Fetches come back empty: throttled, or used up by remote reads that time out. This follows the other faults.
    silence_ms: Option<u64>,
    /// Redpanda: ListOffsets 4, and `delete.retention.ms=-1`.
    pub is_redpanda: bool,
}

impl Quirks {
    pub fn draw(rng: &mut Rng) -> Quirks {
        Quirks { silence_ms: rng.one_in(4).then(|| rng.below(SILENCE_MS_MAX)), is_redpanda: rng.one_in(5) }
    }

    pub fn alter(&self, now: Instant, faults_until: Instant, request: &Request, response: &mut Response) {
        match (request, response) {
            (Request::Fetch(request), Response::Fetch(response))
                if self.silence_ms.is_some_and(|ms| faults_until <= now && now < faults_until.plus_ms(ms)) =>
            {
                // A broker owes the first batch to a fetch of local partitions, unless it throttles.
                let is_lane = request.session_epoch >= 0;
                if is_lane || now.0.is_multiple_of(2) {
                    response.throttle_time_ms = if is_lane { 0 } else { 100 };
                    response.responses.iter_mut().flat_map(|it| &mut it.partitions).for_each(|it| it.records = None);
                }
            }
            (_, Response::DescribeConfigs(response)) if self.is_redpanda => {
                let configs = response.results.iter_mut().flat_map(|it| &mut it.configs);
                let defaults =
                    configs.filter(|it| it.name == "delete.retention.ms" && it.value.as_deref() == Some("86400000"));
                defaults.for_each(|it| it.value = Some("-1".into()));
            }
            _ => {}
        }
    }
}
