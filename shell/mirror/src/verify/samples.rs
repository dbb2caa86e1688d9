//! The cheap check before a planned promotion: compares a few places of each partition, for a limited time.
//!
//! It reads both sides as a consumer would, and takes nothing from the copier but the offset at which the copy begins.

use super::{HERE, Outcome, Progress, SOURCE, Verifier};
use crate::status::{SampleCheck, summary};
use crate::{Host, Link, Name, Result};
use futures_util::future::{FutureExt, join_all, select};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use types::memory::Pool;

const TOTAL_MS_MAX: u64 = 10_000;
/// A broker returns at least one whole batch.
const SAMPLE_BYTES: i32 = 16 << 10;
const CONCURRENT_SAMPLES: usize = 8;
/// The places, in quarters of a log. All partitions get a turn before the next place. The start comes last, because it may be remote.
const QUARTERS: [i64; 5] = [4, 2, 3, 1, 0];

/// Returns the differences, and what it has covered. `logs` are the offsets that both sides must have.
pub(crate) async fn check(
    host: &Rc<dyn Host>,
    link: &Link,
    logs: &BTreeMap<Name, Range<i64>>,
) -> Result<(Vec<String>, SampleCheck)> {
    let _lease = host.budget().charge(Pool::Responses, super::MEMORY_BYTES);
    let topics = BTreeSet::from_iter(logs.keys().map(|(topic, _)| topic.clone()));
    let verifier = Verifier::connect(host, link, topics.into_iter().collect(), 0).await?;
    let place = |log: &Range<i64>, quarter: i64| log.start + (log.end - log.start) / 4 * quarter;
    let (mut planned, mut seen) = (Vec::new(), BTreeSet::new());
    for quarter in QUARTERS {
        let places = logs.iter().filter(|(_, log)| !log.is_empty());
        let places = places.map(|(name, log)| (name, if quarter == 4 { log.end - 1 } else { place(log, quarter) }));
        planned.extend(places.filter(|it| seen.insert(*it)));
    }
    let (queue, results) = (RefCell::new(planned.iter()), RefCell::new(Vec::new()));
    let next = || queue.borrow_mut().next().copied();
    let work = async |_| {
        while let Some((name, offset)) = next() {
            let outcome = verifier.sample(name, offset..logs[name].end).await;
            results.borrow_mut().push((name, outcome.unwrap_or_else(|error| Outcome::Unknown(error.message))));
        }
    };
    select(join_all((0..CONCURRENT_SAMPLES).map(work)).boxed_local(), host.sleep(TOTAL_MS_MAX)).await;
    let (mut differences, mut equal, mut failures) = (BTreeMap::new(), Vec::new(), Vec::new());
    for (name @ (topic, index), outcome) in results.take() {
        match outcome {
            Outcome::Equal => equal.push(name),
            Outcome::Different(why) => drop(differences.insert(name, format!("{topic}-{index} differs: {why}"))),
            Outcome::Unknown(why) | Outcome::Interrupted(why) => failures.push(format!("{topic}-{index}: {why}")),
        }
    }
    if !planned.is_empty() && equal.is_empty() && differences.is_empty() {
        let why = if failures.is_empty() { "it took too long".to_owned() } else { summary(&failures) };
        return Err(format!("cannot compare any records with the source: {why}").into());
    }
    let check = SampleCheck {
        samples: equal.len(),
        skipped_samples: planned.len() - equal.len(),
        partitions: BTreeSet::from_iter(equal).len(),
    };
    Ok((differences.into_values().collect(), check))
}

impl Verifier<'_> {
    async fn sample(&self, (topic, index): &Name, Range { start, end }: Range<i64>) -> Result<Outcome> {
        let mut progress = Progress { range: Some((start, end)), next: start, ..Progress::new(topic, index.0) };
        self.compare(&mut progress, SAMPLE_BYTES).await?;
        progress.range = Some((start, progress.next));
        // The source may have compacted what only the mirror has.
        progress.unmatched.retain(|_, it| it.1 == SOURCE);
        // The mirror usually has a newer record of each key that it lacks, and is nearer than the source.
        let sampled_to = progress.next;
        for side in [HERE, SOURCE] {
            let mut tails = [0; 2];
            (tails[side], progress.next) = (end, sampled_to);
            while progress.outcome.is_none() && !progress.unmatched.is_empty() && progress.next < end {
                self.search(&mut progress, tails).await?;
            }
        }
        while progress.outcome.is_none() && !progress.unmatched.is_empty() {
            self.confirm(&mut progress).await?;
        }
        Ok(progress.outcome.unwrap_or(Outcome::Equal))
    }
}
