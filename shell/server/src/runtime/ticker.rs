//! Wakes the data shards for their periodic work.
//!
//! The shards put that work on common ticks, for which their threads set no timer. One of them runs all that are due, if it has
//! the time, so that many idle shards wake one thread. The ticker has its own thread, which never waits for a disk.
//! So it also wakes the shards whose messages wait for a borrower, which may be blocked.

use crate::runtime::clock::Clock;
use crate::runtime::mailbox::{Mail, Mailbox};
use crate::runtime::shard::SharedShard;
use broker::types::{self, ShardId};
use std::sync::Weak;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// After this long, the thread that was chosen may be blocked, so each shard that is still due is woken itself.
const PATIENCE: Duration = Duration::from_millis(20);

/// Runs until the shards have stopped.
pub fn run(shards: &Weak<[SharedShard]>, mailboxes: &[Mailbox], clock: Clock) {
    // A shard may have stopped.
    let wake = |due: &[ShardId]| drop(mailboxes[usize::from(due[0].0)].send(Mail::Tick(due.to_vec())));
    while shards.strong_count() > 0 {
        let tick = types::Instant((clock.at(Instant::now()).0 + 1).next_multiple_of(broker::TICK_US));
        sleep(clock.moment(tick).saturating_duration_since(Instant::now()));
        let all = due(shards, clock);
        if !all.is_empty() {
            wake(&all);
            sleep(PATIENCE);
            due(shards, clock).chunks(1).for_each(wake);
        }
    }
}

fn due(shards: &Weak<[SharedShard]>, clock: Clock) -> Vec<ShardId> {
    let (shards, now) = (shards.upgrade().unwrap_or_default(), clock.at(Instant::now()));
    (0..).map(ShardId).zip(&*shards).filter(|(_, shard)| shard.awaits_tick(now)).map(|(id, _)| id).collect()
}
