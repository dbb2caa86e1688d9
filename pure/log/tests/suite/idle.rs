//! `Log::next_tick` against a log that is ticked every second: sleeping until then must not delay any maintenance.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use log::{Cleanup, Config, DynDisk, Identity, Log, MemoryDisk, Origin};
use proptest::prelude::*;
use record::{Builder, Rules, Template};
use std::sync::Arc;
use types::{Instant, LeaderEpoch, Now, ProducerEpoch, ProducerId, Sequence, Timestamp, Uuid};

const EPOCH_MS: u32 = 1_000_000;

struct Subject {
    disk: MemoryDisk,
    log: Log,
    next_tick: Option<Instant>,
}

fn at(second: u32) -> Now {
    Now { at: Instant(u64::from(second) * 1_000_000), wall: Timestamp(i64::from(EPOCH_MS + second * 1000)) }
}

impl Subject {
    fn new(config: &Config) -> Subject {
        let (disk, identity) = (MemoryDisk::new(1), Identity { folder: "t-0".into(), topic: Uuid([1; 16]) });
        let log = Log::create(DynDisk::new(&disk), identity, Arc::new(config.clone()), at(0));
        Subject { disk, log, next_tick: None }
    }

    /// Each batch has its own producer, so that expiry never changes the outcome.
    fn append(&mut self, now: Now, key: u8, age_ms: i64) {
        let mut builder = Builder::new(Template {
            producer_id: ProducerId(self.log.end_offset().0),
            producer_epoch: ProducerEpoch(0),
            base_sequence: Sequence(0),
            ..Template::default()
        });
        builder.append(Timestamp(now.wall.0 - age_ms), Some(&[key]), Some(&[0; 200]), &[]);
        let mut batches = record::validate(builder.finish(), &Rules::default()).unwrap();
        self.log.append(now, &mut batches, LeaderEpoch(0), Origin::Client).unwrap();
        self.log.set_high_watermark(self.log.end_offset());
        self.next_tick = Some(now.at);
    }

    fn tick(&mut self, now: Now) {
        let mut jobs = Vec::new();
        self.log.tick(now, &mut jobs).unwrap();
        let had_jobs = !jobs.is_empty();
        while let Some(job) = jobs.pop() {
            self.log.job_done(now, job.run(), &mut jobs).unwrap();
        }
        if self.log.is_closing_files() {
            let synced = self.log.start_sync().run();
            self.log.sync_done(synced).unwrap();
        }
        self.next_tick = if had_jobs { Some(now.at) } else { self.log.next_tick(now) };
    }

    fn state(&self) -> (Vec<(String, usize)>, bool, usize) {
        let files = self.disk.files().into_iter().map(|(path, bytes)| (path, bytes.len())).collect();
        (files, self.log.has_open_files(), self.log.producers().count())
    }
}

fn config() -> impl Strategy<Value = Config> {
    let ms = || 0_u64..150_000;
    (any::<[bool; 2]>(), prop::option::of(ms()), prop::option::of(ms()), prop::option::of(ms()), ms()).prop_map(
        |([delete, compact], retention_ms, min_lag_ms, max_lag_ms, file_delete_delay_ms)| Config {
            segment_bytes: 700,
            index_interval_bytes: 100,
            cleanup: Cleanup { delete, compact },
            retention_ms,
            min_compaction_lag_ms: min_lag_ms.unwrap_or(0),
            max_compaction_lag_ms: max_lag_ms.unwrap_or(u64::MAX),
            min_cleanable_dirty_ratio: 0.7,
            file_delete_delay_ms,
            producer_id_expiration_ms: 20_000,
            producer_id_expiration_check_interval_ms: 1000,
            ..Config::default()
        },
    )
}

#[test]
fn a_backfill_after_a_long_sleep_keeps_its_producer_for_a_whole_interval() {
    let mut subject = Subject::new(&Config { producer_id_expiration_ms: 1000, ..Config::default() });
    subject.append(at(10_000), 0, 60_000);
    subject.tick(at(10_001));
    assert_eq!(subject.log.producers().count(), 1);
    subject.tick(at(10_600));
    assert_eq!(subject.log.producers().count(), 0);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn sleeping_until_the_next_tick_delays_nothing(
        config in config(),
        appends in prop::collection::btree_map(1_u32..200, (0_u8..3, 0_i64..30_000), 0..15),
    ) {
        let (mut polled, mut sleeping) = (Subject::new(&config), Subject::new(&config));
        for second in 1..700 {
            let now = at(second);
            if let Some((key, age_ms)) = appends.get(&second) {
                polled.append(now, *key, *age_ms);
                sleeping.append(now, *key, *age_ms);
            }
            polled.tick(now);
            if sleeping.next_tick.is_some_and(|due| due <= now.at) {
                sleeping.tick(now);
            }
            prop_assert_eq!(sleeping.state(), polled.state(), "after {} s", second);
        }
        prop_assert!(sleeping.next_tick.is_none_or(|due| due > at(100_000).at), "{:?}", sleeping.next_tick);
    }
}
