//! The application's work on one record.

use super::executor::{block, sleep};
use super::{app, planned_panic};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use vltava_client::ConsumedRecord;

/// Longer than the session timeout.
const STALL_MS: u64 = 7500;

/// A record that is being handled. It does not keep the fetch buffer alive.
pub struct Work {
    pub id: i64,
    outcome: &'static str,
}

impl Work {
    pub fn begin(record: ConsumedRecord) -> Work {
        let id = app().records.verify(&record).expect("the record is intact");
        event!("begin {id}");
        Work { id, outcome: "abandon" }
    }

    pub async fn finish(mut self) {
        static CALLS: AtomicU64 = AtomicU64::new(0);
        match (app().plan.get("handler"), CALLS.fetch_add(1, Relaxed)) {
            // Long enough for the director to see a premature commit.
            ("slow", call) if call % 40 == 9 => sleep(500).await,
            ("slow", _) => sleep(app().random(30)).await,
            ("blocking", _) => block(app().random(20)),
            ("stalling", 9) if app().member == 1 => block(STALL_MS),
            ("panicking", 17) => planned_panic(),
            ("late", 0) => sleep(3000).await,
            ("late", _) if self.id < app().plan.number("keys") && !app().plan.is("api", "stream") => sleep(3000).await,
            _ => {}
        }
        self.outcome = "end";
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        event!("{} {}", self.outcome, self.id);
    }
}
