//! Passes the messages between shards through their inboxes, and lets them accumulate there.
//!
//! An inbox reorders and merges only the messages that wait in it at the same time. That needs `World::has_backlogs`: a shard then
//! takes its messages in turns, as in the server, and handles its connections, timers and jobs in between.

use super::{Happening, World};
use crate::actor::Actor;
use crate::network::Endpoint;
use crate::node::{Input, MessageQueue, Program};
use types::{Instant, ShardId};

/// The most messages that an overloaded shard takes in one turn.
const OVERLOADED_TURN_MESSAGES_MAX: u64 = 4;

/// A period in which a shard has little time for its inbox.
#[derive(Clone, Copy)]
pub(super) struct Overload {
    until: Instant,
    /// The longest time between two turns.
    gap_us_max: u64,
}

impl<P: Program, A: Actor> World<P, A> {
    /// Makes a shard take only a few messages at a time, up to `gap_us_max` apart. It serves its other inputs as usual.
    pub fn overload(&mut self, process: usize, shard: usize, for_us: u64, gap_us_max: u64) {
        assert!(self.has_backlogs, "only a world with backlogs can overload a shard");
        let until = Instant(self.at.0 + for_us);
        if let Some(slot) = self.processes[process].shards.get_mut(shard)
            && slot.overload.is_none_or(|overload| overload.until <= self.at)
        {
            slot.overload = Some(Overload { until, gap_us_max });
            let what = format_args!("{process}/{shard} is overloaded for {for_us} us, with gaps up to {gap_us_max} us");
            self.trace.say(self.at, what);
        }
    }

    fn current_overload(&self, process: usize, shard: ShardId) -> Option<Overload> {
        self.processes[process].shards[usize::from(shard.0)].overload.filter(|overload| self.at < overload.until)
    }

    /// Schedules a turn if messages wait and none is scheduled.
    pub(super) fn plan_inbox_turn(&mut self, process: usize, shard: ShardId) {
        let server = &mut self.processes[process];
        let (run, slot) = (server.run, &mut server.shards[usize::from(shard.0)]);
        if slot.has_inbox_turn || slot.inbox.is_empty() {
            return;
        }
        slot.has_inbox_turn = true;
        let at = match self.current_overload(process, shard) {
            Some(Overload { until, gap_us_max }) => self.later((1, gap_us_max)).min(until),
            None => self.later(self.pace.shard_us),
        };
        self.plan_shard(Endpoint { process, run, shard }, at, Happening::InboxTurn);
    }

    pub(super) fn take_inbox_turn(&mut self, process: usize, shard: ShardId) {
        let run = self.processes[process].run;
        let count = match self.current_overload(process, shard) {
            Some(_) => self.draw((1, OVERLOADED_TURN_MESSAGES_MAX)),
            None => u64::MAX,
        };
        self.processes[process].shards[usize::from(shard.0)].has_inbox_turn = false;
        for _ in 0..count {
            let slot = &mut self.processes[process].shards[usize::from(shard.0)];
            // The previous message may have blocked the thread on a frozen disk.
            if slot.blocked.is_some() {
                break;
            }
            let Some((from, message)) = slot.inbox.pop() else { break };
            self.shard_input(process, shard, Input::FromShard { from, message });
            if self.processes[process].run != run {
                return;
            }
        }
        self.plan_inbox_turn(process, shard);
    }
}
