//! Compares a mirror with its source. One query works for a few seconds, and holds one fetch of each side at a time.

mod chunk;
mod comparison;
mod progress;
pub(crate) mod samples;
#[cfg(test)]
mod tests;

pub use progress::{Outcome, Progress, Report, Request};

use crate::checkpoints::{self, Checkpoints};
use crate::peer::{EARLIEST, LATEST, Peer, Probe, Route, Topology, records_of};
use crate::{Error, Host, Link, Name, Result, copier};
use chunk::Chunk;
use comparison::Rules;
use futures_util::future::join;
use progress::Unmatched;
use std::collections::BTreeSet;
use std::rc::Rc;
use types::memory::Pool;
use types::{ErrorCode, Offset, PartitionIndex, Text};
use wire::fetch_response::PartitionData;

const WORK_MS: u64 = 3_000;
const FETCH_BYTES: i32 = 2 << 20;
/// Two fetches, and the digests of their records.
const MEMORY_BYTES: usize = 10 << 20;
/// Tiered storage may return nothing at first, and so does a broker that throttles.
const EMPTY_FETCHES_MIN: usize = 4;
const PATIENCE_MS: u64 = 15_000;
const EMPTY_PAUSE_MS: u64 = 100;
/// The indexes of the two sides.
const SOURCE: usize = 0;
const HERE: usize = 1;
const SIDES: [&str; 2] = ["the source", "the mirror"];

struct Verifier<'a> {
    host: &'a Rc<dyn Host>,
    link: &'a Link,
    peers: [Peer; 2],
    topologies: [Topology; 2],
    /// How long it repeats a fetch that returns nothing.
    patience_ms: u64,
}

pub(crate) async fn run(host: &Rc<dyn Host>, link: &Link, request: &Request) -> Result<Report> {
    let _lease = host.budget().charge(Pool::Responses, MEMORY_BYTES);
    let (image, mut partitions) = (host.image(), request.partitions.clone());
    let topics = Vec::from_iter(BTreeSet::from_iter(partitions.iter().map(|it| Text::from(it.topic.as_str()))));
    if let Some(topic) = topics.iter().find(|it| image.mirrored_topic(it).is_none_or(|it| it.link != link.name)) {
        return Err(format!("link {} has no topic {topic}", link.name).into());
    }
    if !partitions.iter().all(Progress::is_valid) {
        return Err("the state of the comparison is invalid".to_owned().into());
    }
    let verifier = Verifier::connect(host, link, topics, PATIENCE_MS).await?;
    verifier.begin(partitions.iter_mut().filter(|it| it.range.is_none() && it.outcome.is_none()).collect()).await?;
    let deadline = host.now().at.plus_ms(WORK_MS);
    for progress in &mut partitions {
        while progress.outcome.is_none() && host.now().at < deadline {
            verifier.step(progress).await.unwrap_or_else(|error| progress.fail(error));
        }
        // Only one partition at a time has unmatched records, so that the next query is not too large.
        if matches!(progress.outcome, None | Some(Outcome::Interrupted(_))) {
            break;
        }
        progress.unmatched.clear();
    }
    Ok(Report { partitions })
}

impl<'a> Verifier<'a> {
    async fn connect(
        host: &'a Rc<dyn Host>,
        link: &'a Link,
        topics: Vec<Text>,
        patience_ms: u64,
    ) -> Result<Verifier<'a>> {
        let peers = [Peer::source(host, &link.spec), Peer::local(host)];
        let (source, here) =
            join(peers[SOURCE].topology(Some(topics.clone()), false), peers[HERE].topology(Some(topics), false)).await;
        let topologies = [source.map_err(|error| error.context("cannot connect to the source"))?, here?];
        Ok(Verifier { host, link, peers, topologies, patience_ms })
    }

    /// Fixes the offsets to compare.
    async fn begin(&self, new: Vec<&mut Progress>) -> Result<()> {
        let names = Vec::from_iter(new.iter().map(|it| name(it)));
        // The mirror first, so that it cannot have overtaken the source's end.
        let (here, source) = (self.bounds(HERE, &names).await, self.bounds(SOURCE, &names).await);
        let image = self.host.image();
        let checkpoints = match new.iter().any(|it| self.is_promoted(&it.topic)) {
            true => checkpoints::load(&self.peers[HERE], &self.link.name).await?,
            false => Checkpoints::new(),
        };
        for (progress, bounds) in new.into_iter().zip(source.into_iter().zip(here)) {
            let final_end = checkpoints.get(&name(progress)).and_then(|it| it.final_end);
            let entry = image.mirrored_topic(&progress.topic);
            match bounds {
                _ if entry.is_some_and(|it| self.topologies[SOURCE].is_recreated(&progress.topic, it.source_id)) => {
                    progress.outcome = Some(Outcome::Different("the source has recreated the topic".to_owned()));
                }
                (Err(error), _) | (_, Err(error)) => progress.fail(error),
                _ if self.is_promoted(&progress.topic) && final_end.is_none() => {
                    progress.outcome = Some(Outcome::Unknown("no checkpoint says where its copy ended".to_owned()));
                }
                (Ok(source), Ok(here)) => progress.begin([source, here], final_end),
            }
        }
        Ok(())
    }

    async fn step(&self, progress: &mut Progress) -> Result<()> {
        let (name, end) = (name(progress), progress.range.unwrap_or_default().1);
        let stepped = match progress.tails {
            _ if progress.next < end => self.compare(progress, FETCH_BYTES).await,
            _ if progress.unmatched.is_empty() => {
                progress.finish();
                Ok(())
            }
            None => self.both_bounds(&name).await.map(|bounds| progress.tails = Some(bounds.map(|(_, end)| end))),
            Some(tails) if tails.iter().any(|tail| progress.next < *tail) => self.search(progress, tails).await,
            Some(_) => self.confirm(progress).await,
        };
        match stepped {
            Err(error) if error.code == ErrorCode::OFFSET_OUT_OF_RANGE => {
                let [(one, _), (other, _)] = self.both_bounds(&name).await?;
                if progress.skip_to(one.max(other)) { Ok(()) } else { Err(error) }
            }
            stepped => stepped,
        }
    }

    async fn compare(&self, progress: &mut Progress, bytes: i32) -> Result<()> {
        let (name, from) = (name(progress), progress.next);
        let (source, here) = join(self.fetch(SOURCE, &name, from, bytes), self.fetch(HERE, &name, from, bytes)).await;
        progress.compare([records_of(&source?), records_of(&here?)], self.rules(&name.0))
    }

    /// Looks beyond the compared offsets for the records that have replaced the unmatched ones.
    async fn search(&self, progress: &mut Progress, tails: [i64; 2]) -> Result<()> {
        let (name, from, mut next) = (name(progress), progress.next, i64::MAX);
        for side in [SOURCE, HERE].into_iter().filter(|side| from < tails[*side]) {
            let chunk = Chunk::read(records_of(&self.fetch(side, &name, from, FETCH_BYTES).await?), from, side)?;
            chunk.digests.iter().for_each(|digest| progress.explain(digest));
            next = next.min(chunk.end);
        }
        progress.next = next;
        Ok(())
    }

    /// Reports the first unmatched record, unless its own side has compacted it in the meantime.
    async fn confirm(&self, progress: &mut Progress) -> Result<()> {
        let first = progress.unmatched.iter().min_by_key(|(_, it)| it.0);
        let Some((&key, &Unmatched(offset, side, _))) = first else { return Ok(()) };
        let chunk = Chunk::read(records_of(&self.fetch(side, &name(progress), offset, 1).await?), offset, side)?;
        progress.unmatched.remove(&key);
        if chunk.digests.first().is_some_and(|it| it.offset == offset) {
            let why = format!("only {} has offset {offset}, and no later record has its key", SIDES[side]);
            progress.outcome = Some(match self.is_promoted(&progress.topic) {
                true => Outcome::Unknown(format!("{why}: the key may have been deleted since the promotion")),
                false => Outcome::Different(why),
            });
        }
        Ok(())
    }

    /// It has no records only if compaction has left none from this offset on.
    async fn fetch(&self, side: usize, name: &Name, offset: i64, mut bytes: i32) -> Result<PartitionData> {
        let (peer, route, offset) = (&self.peers[side], self.route(side, name)?, Offset(offset));
        let (deadline, mut attempts) = (self.host.now().at.plus_ms(self.patience_ms), 0);
        loop {
            let attempt = async {
                let data = peer.fetch(name, route, offset, bytes).await?;
                let probe = Probe { name: name.clone(), route, offset, newest_known: None };
                let is_served = !records_of(&data).is_empty()
                    || self.rules(&name.0).is_compacted && peer.cleaned_tails(&[probe]).await?.is_some();
                Ok::<_, Error>(is_served.then_some(data))
            };
            let failure = match attempt.await.map_err(reading(side)) {
                Ok(Some(data)) => return Ok(data),
                Ok(None) => format!("{} returns no records at offset {offset}", SIDES[side]).into(),
                Err(error) if error.code == ErrorCode::THROTTLING_QUOTA_EXCEEDED => error,
                Err(error) => return Err(error),
            };
            (attempts, bytes) = (attempts + 1, (bytes / 2).max(1));
            if attempts >= EMPTY_FETCHES_MIN && self.host.now().at >= deadline {
                return Err(failure);
            }
            self.host.sleep(EMPTY_PAUSE_MS).await;
        }
    }

    /// Each partition's log start offset and high watermark.
    async fn bounds(&self, side: usize, names: &[Name]) -> Vec<Result<(i64, i64)>> {
        let led = Vec::from_iter(names.iter().filter_map(|name| Some((name.clone(), self.route(side, name).ok()?))));
        let peer = &self.peers[side];
        let (starts, ends) =
            join(peer.list_offsets(&led, EARLIEST, false), peer.list_offsets(&led, LATEST, false)).await;
        let mut listed = starts.into_iter().zip(ends).map(|(start, end)| Ok((start?.0.max(0), end?.0.max(0))));
        let mut next = || listed.next().unwrap_or_else(|| Err(Error::unexpected())).map_err(reading(side));
        names.iter().map(|name| self.route(side, name).and_then(|_| next())).collect()
    }

    async fn both_bounds(&self, name: &Name) -> Result<[(i64, i64); 2]> {
        let names = std::slice::from_ref(name);
        Ok([self.bounds(SOURCE, names).await.remove(0)?, self.bounds(HERE, names).await.remove(0)?])
    }

    fn route(&self, side: usize, name: &Name) -> Result<Route> {
        self.topologies[side].route(name).map_err(reading(side))
    }

    fn is_promoted(&self, topic: &str) -> bool {
        self.host.image().mirrored_topic(topic).is_some_and(|it| !it.phase.is_copying())
    }

    fn rules(&self, topic: &Text) -> Rules {
        let is_compacted = copier::is_compacted(self.host.image().topic_overrides(topic));
        Rules { is_compacted, start_time: self.link.spec.start_time }
    }
}

fn name(progress: &Progress) -> Name {
    (progress.topic.as_str().into(), PartitionIndex(progress.partition))
}

fn reading(side: usize) -> impl Fn(Error) -> Error {
    move |error| error.context(format!("cannot read it from {}", SIDES[side]))
}
