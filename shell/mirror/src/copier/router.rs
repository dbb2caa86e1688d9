//! Prepares partitions for a lane: reads their checkpoints and logs here, and finds their leaders in the source.

use super::batches::is_filler;
use super::halt::Halt;
use super::lane::LaneKey;
use super::partition::{Assignment, Partition, Stage, Step, Tail};
use super::{Context, Shared};
use crate::peer::{LocalLog, Peer, Route, Topology, records_of};
use crate::requests::Action;
use crate::{Error, Name, Result, checkpoints};
use record::Batches;
use std::collections::BTreeSet;
use std::rc::Rc;
use types::{ErrorCode, Instant, LeaderEpoch, Offset, TopicPartition};

const TICK_MS: u64 = 100;
/// A leader that was cut off from its cluster keeps responding, and only the other brokers know its successor.
const REFRESH_MS: u64 = 15_000;

pub(super) async fn run(context: Rc<Context>) {
    let (host, mut refreshed_at) = (&context.host, context.host.now().at);
    loop {
        let now = host.now().at;
        let due = || context.select(|it| matches!(it.stage, Stage::Unrouted { retry_at } if retry_at <= now));
        store_stops(&context, due()).await;
        load_checkpoints(&context, context.select(|it| it.checkpoint.is_none() && !is_delayed(it, now))).await;
        describe(&context, context.select(|it| it.checkpoint.is_some() && it.tail.is_none() && !is_delayed(it, now)))
            .await;
        if !context.is_paused {
            let mut partitions = due();
            partitions.retain(|it| it.borrow().tail.is_some());
            if now.ms_since(refreshed_at) >= REFRESH_MS {
                refreshed_at = now;
                partitions.extend(context.select(|it| matches!(it.stage, Stage::Routed(_))));
            }
            route(&context, partitions, now).await;
        }
        host.sleep(TICK_MS).await;
    }
}

fn is_delayed(partition: &Partition, now: Instant) -> bool {
    matches!(partition.stage, Stage::Unrouted { retry_at } if retry_at > now)
}

/// A partition with a final halt waits here until the metadata has it.
async fn store_stops(context: &Context, partitions: Vec<Shared>) {
    for member in partitions {
        let Some(halt) = member.borrow().problem.as_ref().map(|it| it.halt.clone()).filter(Halt::is_final) else {
            continue;
        };
        let partition = TopicPartition { topic: member.borrow().here.topic_id, partition: member.borrow().name.1 };
        if let Some(link) = context.host.image().link(&context.link) {
            // A failure leads to another attempt.
            let _ = context.local.alter(link, Action::Stop { partition, reason: halt.to_string() }).await;
        }
        member.borrow_mut().halt(context.host.now().at, halt);
    }
}

async fn load_checkpoints(context: &Context, partitions: Vec<Shared>) {
    if partitions.is_empty() {
        return;
    }
    let mut loaded = checkpoints::load(&context.local, &context.link).await;
    for member in partitions {
        let mut partition = member.borrow_mut();
        match &mut loaded {
            Ok(all) => partition.checkpoint = Some(all.remove(&partition.name).unwrap_or_default()),
            Err(error) => partition.halt(context.host.now().at, Halt::Failed(error.clone())),
        }
    }
}

async fn describe(context: &Context, partitions: Vec<Shared>) {
    let all = Vec::from_iter(partitions.iter().map(|it| (it.borrow().name.clone(), it.borrow().here)));
    for ((member, (name, route)), log) in
        partitions.iter().zip(&all).zip(context.local.describe_logs(&all, false).await)
    {
        let described =
            async { Ok((tail(&context.local, name, *route, log.as_ref().map_err(Error::clone)?).await?, log?)) };
        match described.await {
            Ok((tail, log)) => member.borrow_mut().described(log, tail),
            Err(error) => member.borrow_mut().halt(context.host.now().at, Halt::here(error)),
        }
    }
}

async fn tail(local: &Peer, name: &Name, route: Route, log: &LocalLog) -> Result<Tail> {
    if log.offsets.start >= log.offsets.end {
        return Ok(Tail(None));
    }
    let data = local.fetch(name, route, Offset(log.offsets.end - 1), 1).await?;
    let last = Batches::new(records_of(&data)).flatten().next();
    let last = last.filter(|(header, batch)| header.next_offset().0 == log.offsets.end && record::crc_matches(batch));
    let (header, batch) = last.ok_or("its last batch is not readable yet".to_owned())?;
    // Before a link was reversed, this cluster's own producers wrote it.
    Ok(Tail((!is_filler(&header)).then(|| record::copied_header(&header, batch, LeaderEpoch::NONE))))
}

/// Assigns the partitions that were due at `due_at`, and checks the routes of the others.
async fn route(context: &Context, partitions: Vec<Shared>, due_at: Instant) {
    if partitions.is_empty() {
        return;
    }
    let topics = BTreeSet::from_iter(partitions.iter().map(|it| it.borrow().name.0.clone()));
    let topology = context.source.topology(Some(topics.into_iter().collect()), false).await;
    for member in partitions {
        let mut partition = member.borrow_mut();
        let found = find(topology.as_ref(), &partition);
        let slot = record::crc32c(partition.name.0.as_bytes()).wrapping_add(partition.name.1.0.unsigned_abs());
        let slot = slot % u32::from(context.spec.connections);
        match (&mut partition.stage, found) {
            (Stage::Routed(it), Ok(route)) => it.is_outdated |= route.leader_epoch > it.route.leader_epoch,
            (Stage::Routed(it), Err(halt)) => it.is_outdated |= halt == Halt::Recreated,
            (Stage::Unrouted { retry_at }, _) if *retry_at > due_at => {}
            (Stage::Unrouted { .. }, Ok(route)) => {
                let lane =
                    LaneKey { node: route.leader, is_backfill: partition.is_behind(context.host.now().wall), slot };
                partition.stage = Stage::Routed(Assignment { lane, route, step: Step::Unchecked, is_outdated: false });
            }
            (Stage::Unrouted { .. }, Err(halt)) => partition.halt(context.host.now().at, halt),
            (Stage::Stopped(_), _) => {}
        }
    }
}

fn find(topology: std::result::Result<&Topology, &Error>, partition: &Partition) -> std::result::Result<Route, Halt> {
    let topology = topology.map_err(|error| Halt::in_source(error.clone()))?;
    if topology.is_recreated(&partition.name.0, partition.rules.source_id) {
        return Err(Halt::Recreated);
    }
    topology.route(&partition.name).map_err(|error| match error.code {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Halt::Deleted,
        _ => Halt::in_source(error),
    })
}
