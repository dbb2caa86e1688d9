//! Lets costly connections have their turns one at a time, with all other work of the shard between them. A light request then
//! waits for one costly turn, not for one of each costly connection.
//!
//! Among themselves they share the shard's time equally (fair queuing): a connection is queued at the virtual time of the
//! current turn plus the cost of its last turn. One whose turns take 1 ms thus gets five for each of one whose turns take 5 ms.

use super::ShardDriver;
use crate::network::connection::Connection;
use crate::platform;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// A turn that takes this much CPU time is costly.
const COSTLY_TURN: Duration = Duration::from_micros(200);
/// A new connection is queued for so many turns. One that has had a long turn is measured for as many.
const PROBATION_TURNS: u8 = 6;

/// What is known about the cost of a connection's turns. Reading the thread's CPU time is a system call, so a light connection is
/// watched only by the wall clock, which also counts the time in which other threads had the core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    New { turns_left: u8 },
    Light,
    Suspected { turns_left: u8 },
    Costly(Duration),
}

impl Cost {
    pub const NEW: Cost = Cost::New { turns_left: PROBATION_TURNS };

    /// The expected cost of the next turn, if that must be queued.
    pub fn queued_as(self) -> Option<Duration> {
        match self {
            Cost::Light | Cost::Suspected { .. } => None,
            Cost::New { .. } => Some(COSTLY_TURN / 4),
            Cost::Costly(time) => Some(time),
        }
    }

    /// The thread's CPU time, if this connection's turns are measured by it.
    pub fn cpu_time(self) -> Option<Duration> {
        (self != Cost::Light).then(platform::thread_cpu_time)
    }

    /// After a turn that has served a request.
    pub fn after(self, elapsed: Duration, cpu_time: Option<Duration>) -> Cost {
        match (self, cpu_time) {
            (_, Some(time)) if time >= COSTLY_TURN => Cost::Costly(time),
            (Cost::Light, _) if elapsed < COSTLY_TURN => Cost::Light,
            (Cost::Light | Cost::Costly(_), _) => Cost::Suspected { turns_left: PROBATION_TURNS },
            (Cost::New { turns_left: ..=1 } | Cost::Suspected { turns_left: ..=1 }, _) => Cost::Light,
            (Cost::New { turns_left }, _) => Cost::New { turns_left: turns_left - 1 },
            (Cost::Suspected { turns_left }, _) => Cost::Suspected { turns_left: turns_left - 1 },
        }
    }
}

#[derive(Default)]
pub(super) struct Turns {
    queue: RefCell<FairQueue<Weak<Connection>>>,
    has_queued: Notify,
}

#[derive(Default)]
struct FairQueue<T> {
    /// By virtual time, then by arrival.
    waiting: BTreeMap<(Duration, u64), T>,
    virtual_time: Duration,
    arrivals: u64,
}

impl<T> FairQueue<T> {
    fn push(&mut self, entry: T, cost: Duration) {
        self.arrivals += 1;
        self.waiting.insert((self.virtual_time + cost, self.arrivals), entry);
    }

    fn pop(&mut self) -> Option<T> {
        let ((time, _), entry) = self.waiting.pop_first()?;
        self.virtual_time = time;
        Some(entry)
    }
}

impl ShardDriver {
    pub fn queue_turn(&self, connection: &Rc<Connection>, cost: Duration) {
        self.turns.queue.borrow_mut().push(Rc::downgrade(connection), cost);
        self.turns.has_queued.notify_one();
    }

    pub(super) async fn run_queued_turns(self: Rc<ShardDriver>) {
        loop {
            let next = self.turns.queue.borrow_mut().pop();
            match next {
                None => self.turns.has_queued.notified().await,
                Some(connection) => {
                    connection.upgrade().inspect(|connection| connection.grant_turn());
                    // The runtime polls the sockets and runs the other tasks first.
                    tokio::task::yield_now().await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn connections_get_equal_time() {
        let mut queue = FairQueue::default();
        [5, 1].into_iter().for_each(|ms| queue.push(ms, MS * ms));
        let served = Vec::from_iter((0..12).filter_map(|_| queue.pop().inspect(|ms| queue.push(*ms, MS * *ms))));
        assert_eq!(served, [1, 1, 1, 1, 5, 1, 1, 1, 1, 1, 5, 1]);
    }

    #[test]
    fn a_connection_is_queued_for_its_own_work_and_not_for_a_pause_of_the_thread() {
        let light = (0..PROBATION_TURNS).fold(Cost::NEW, |cost, _| cost.after(MS, Some(MS / 100)));
        assert_eq!((Cost::NEW.queued_as().is_some(), light), (true, Cost::Light));
        let suspected = light.after(50 * MS, None);
        assert_eq!([suspected.queued_as(), suspected.after(50 * MS, Some(MS / 100)).queued_as()], [None; 2]);
        let costly = suspected.after(50 * MS, Some(3 * MS));
        assert_eq!([costly.queued_as(), costly.after(MS, Some(MS / 100)).queued_as()], [Some(3 * MS), None]);
    }
}
