//! Lets costly connections have their turns one at a time, with all other work of the shard between them. A light request then
//! waits for one costly turn, not for one of each costly connection.
//!
//! They wait in classes of similar cost, which share the shard's time equally (fair queuing). A connection whose turns take 1 ms
//! thus gets five for each turn of 5 ms, however many connections wait for one of those.

use super::ShardDriver;
use crate::network::connection::Connection;
use crate::platform;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// A turn that takes this much CPU time is costly.
const COSTLY_TURN: Duration = Duration::from_micros(200);
/// A new connection is queued for so many turns. One that has had a long turn is measured for as many.
const PROBATION_TURNS: u8 = 6;

/// A new connection is expected to cost this much, and more for each byte that it has sent.
const REQUEST_COST: Duration = Duration::from_micros(20);
const BYTE_COST: Duration = Duration::from_nanos(50);
/// After a queued turn, the mailbox gets up to this multiple of its cost, and at most so many turns.
const MAILBOX_FACTOR: u32 = 6;
const MAILBOX_TURNS_MAX: u128 = 32;
/// Each class costs twice as much as the one before.
const CLASSES: usize = 10;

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

    pub fn is_queued(self) -> bool {
        matches!(self, Cost::New { .. } | Cost::Costly(_))
    }

    /// The expected cost of the next turn.
    pub fn estimate(self, received_bytes: impl FnOnce() -> u64) -> Duration {
        match self {
            Cost::Costly(time) => time,
            Cost::New { .. } | Cost::Light | Cost::Suspected { .. } => {
                REQUEST_COST + BYTE_COST * u32::from(u16::try_from(received_bytes()).unwrap_or(u16::MAX))
            }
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
    /// The mailbox has used up its turn, and is not empty.
    pub has_mail: Cell<bool>,
}

#[derive(Default)]
struct FairQueue<T> {
    classes: [Class<T>; CLASSES],
    /// The `served` of the class that had the last turn.
    served: Duration,
}

#[derive(Default)]
struct Class<T> {
    waiting: VecDeque<(T, Duration)>,
    /// The total cost of its turns. An idle class saves up nothing.
    served: Duration,
}

impl<T> FairQueue<T> {
    fn push(&mut self, entry: T, cost: Duration) {
        let doublings = (cost.as_micros() / REQUEST_COST.as_micros()).checked_ilog2().unwrap_or(0);
        let class = &mut self.classes[(doublings as usize).min(CLASSES - 1)];
        class.served = class.served.max(self.served);
        class.waiting.push_back((entry, cost));
    }

    fn pop(&mut self) -> Option<(T, Duration)> {
        let class =
            self.classes.iter_mut().filter(|class| !class.waiting.is_empty()).min_by_key(|class| class.served)?;
        let (entry, cost) = class.waiting.pop_front()?;
        self.served = class.served;
        class.served += cost;
        Some((entry, cost))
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
                Some((connection, cost)) => {
                    connection.upgrade().inspect(|connection| connection.grant_turn());
                    // The runtime polls the sockets and runs the other tasks first.
                    tokio::task::yield_now().await;
                    // Most of a wide request's work is done in messages, behind which those of light requests would wait.
                    let turns = (cost * MAILBOX_FACTOR).as_micros() / super::TURN_MAX.as_micros();
                    for _ in (0..turns.min(MAILBOX_TURNS_MAX)).take_while(|_| self.turns.has_mail.get()) {
                        tokio::task::yield_now().await;
                    }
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
    fn a_cheaper_connection_gets_as_much_time_as_a_crowd_of_costly_ones() {
        let mut queue = FairQueue::default();
        [5; 100].into_iter().chain([1]).for_each(|ms| queue.push(ms, MS * ms));
        let served = Vec::from_iter(
            (0..12).filter_map(|_| queue.pop().map(|(ms, _)| ms).inspect(|ms| queue.push(*ms, MS * *ms))),
        );
        assert_eq!(served, [1, 5, 1, 1, 1, 1, 1, 5, 1, 1, 1, 1]);
    }

    #[test]
    fn a_connection_is_queued_for_its_own_work_and_not_for_a_pause_of_the_thread() {
        let light = (0..PROBATION_TURNS).fold(Cost::NEW, |cost, _| cost.after(MS, Some(MS / 100)));
        assert_eq!((Cost::NEW.is_queued(), light), (true, Cost::Light));
        let suspected = light.after(50 * MS, None);
        assert_eq!([suspected, suspected.after(50 * MS, Some(MS / 100))].map(Cost::is_queued), [false; 2]);
        let costly = suspected.after(50 * MS, Some(3 * MS));
        assert_eq!((costly, costly.after(MS, Some(MS / 100)).is_queued()), (Cost::Costly(3 * MS), false));
    }
}
