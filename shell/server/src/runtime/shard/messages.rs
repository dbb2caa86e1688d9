//! Delivers the messages between shards.
//!
//! Waking a thread costs more than most messages. So a thread with spare time borrows the idle shards that it has messages for, and
//! runs them itself. A quiet broker then works like one thread, and a busy one uses them all.
//!
//! Sockets, jobs and timers stay with a shard's own thread: a borrower leaves every output but messages to it. The control shard
//! neither borrows nor is borrowed, so that no disk can block it.

use super::{ShardDriver, TURN_MAX};
use crate::runtime::clock::Clock;
use crate::runtime::mailbox::Mail;
use crate::runtime::thread_load;
use broker::types::{self, ShardId};
use broker::{Inbox, Input, Message, Outbox, Output, Shard, TICK_US};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// The part of a shard that other threads can reach. The alignment gives each its own cache lines.
#[repr(align(128))]
pub struct SharedShard {
    /// It takes part in borrowing.
    pub borrows: bool,
    /// Only the shard's own thread waits for this lock, and no thread holds two.
    core: Mutex<Core>,
    queue: Mutex<Queue>,
    /// The tick at which the ticker must wake it, or `u64::MAX`.
    tick_us: AtomicU64,
}

pub(super) struct Core {
    pub shard: Shard,
    /// Between inputs, it has the outputs that a borrower has left.
    pub outbox: Outbox,
    /// When the shard's own thread wakes at the latest. `None` unless the shard is running.
    pub armed: Option<Instant>,
}

impl Core {
    pub fn is_due(&self, now: types::Instant) -> bool {
        self.shard.next_wake().is_some_and(|at| at <= now)
    }
}

#[derive(Default)]
struct Queue {
    inbox: Inbox,
    /// The thread that will look at the inbox again.
    reader: Reader,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Reader {
    #[default]
    None,
    /// The shard is in that thread's `PendingShards`.
    Borrower(ShardId),
    /// It was sent `Mail::Messages`.
    Owner,
}

/// What this thread does for shards at the end of its turn.
#[derive(Default)]
pub(super) struct PendingShards {
    /// The shards that it has sent messages to, or that the ticker has given it.
    receivers: RefCell<VecDeque<ShardId>>,
    /// The shards whose `Message::WakeFetches` waits until those have run.
    waking: RefCell<VecDeque<ShardId>>,
}

impl SharedShard {
    pub fn new(shard: Shard, borrows: bool) -> SharedShard {
        let core = Mutex::new(Core { shard, outbox: Outbox::default(), armed: None });
        SharedShard { borrows, core, queue: Mutex::default(), tick_us: u64::MAX.into() }
    }

    pub fn awaits_tick(&self, now: types::Instant) -> bool {
        self.tick_us.load(SeqCst) <= now.0
    }

    /// Leaves the shard's next timer to the ticker, or returns it.
    fn plan_wake(&self, core: &Core, clock: Clock) -> Option<Instant> {
        let at = core.shard.next_wake();
        let tick = at.filter(|at| self.borrows && at.0.is_multiple_of(TICK_US));
        let tick_us = tick.map_or(u64::MAX, |at| at.0);
        let is_new = self.tick_us.load(SeqCst) != tick_us;
        if is_new {
            self.tick_us.store(tick_us, SeqCst);
        }
        // The ticker may just have passed a new tick.
        at.filter(|at| tick.is_none() || is_new && *at <= clock.at(Instant::now())).map(|at| clock.moment(at))
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Only the holder of `core` takes messages, so they are handled in order.
    fn next(&self, _: &mut Core, reader: Reader) -> Option<Input> {
        let mut queue = self.queue();
        let next = queue.inbox.pop();
        if next.is_none() && queue.reader == reader {
            queue.reader = Reader::None;
        }
        next.map(|(from, message)| Input::FromShard { from, message })
    }
}

impl ShardDriver {
    fn shared(&self, shard: ShardId) -> &SharedShard {
        &self.resources.shared[usize::from(shard.0)]
    }

    /// This thread's own shard. It fails if it has panicked on any thread.
    pub(super) fn core(&self) -> MutexGuard<'_, Core> {
        self.shared(self.me).core.lock().unwrap_or_else(|poisoned| {
            self.fail();
            poisoned.into_inner()
        })
    }

    /// When this thread's timer must fire for its shard.
    pub(super) fn own_wake(&self, core: &Core) -> Option<Instant> {
        self.shared(self.me).plan_wake(core, self.resources.clock)
    }

    /// As `own_wake`, for a caller that discards the timer. An earlier result may have been the only notice of a passed tick.
    pub(super) fn own_wake_anew(&self, core: &Core) -> Option<Instant> {
        self.shared(self.me).tick_us.store(u64::MAX, SeqCst);
        self.own_wake(core)
    }

    pub(super) fn tick(&self, shards: Vec<ShardId>) {
        self.pending_shards.receivers.borrow_mut().extend(shards);
    }

    /// The caller holds the sender's lock, which keeps its messages in order.
    pub(super) fn post(&self, from: ShardId, to: ShardId, message: Message) {
        if matches!(message, Message::WakeFetches) {
            return self.pending_shards.waking.borrow_mut().push_back(to);
        }
        // A shard sends itself a message to let its connections have a turn first.
        self.must_yield.set(self.must_yield.get() || from == to);
        self.enqueue((from, to), message, from != to);
    }

    fn enqueue(&self, (from, to): (ShardId, ShardId), message: Message, may_borrow: bool) {
        let may_borrow = may_borrow && self.shared(self.me).borrows && self.shared(to).borrows;
        let mut queue = self.shared(to).queue();
        queue.inbox.push(from, message);
        match queue.reader {
            Reader::Owner => {}
            Reader::Borrower(thread) if thread == self.me => {}
            // Another borrower may be blocked, so it is not relied on.
            Reader::None | Reader::Borrower(_) if may_borrow && thread_load::has_spare_time(self.moment()) => {
                queue.reader = Reader::Borrower(self.me);
                self.pending_shards.receivers.borrow_mut().push_back(to);
            }
            Reader::None | Reader::Borrower(_) => {
                drop(queue);
                self.wake_owner(to);
            }
        }
    }

    fn wake_owner(&self, shard: ShardId) {
        if std::mem::replace(&mut self.shared(shard).queue().reader, Reader::Owner) != Reader::Owner {
            // The shard may have stopped.
            let _ = self.mailbox(shard).send(Mail::Messages);
        }
    }

    /// Handles this shard's messages for one turn, and what a borrower has left.
    pub(super) fn take_messages(&self) {
        let mut core = self.core();
        match core.is_due(self.resources.clock.at(self.moment())) {
            true => self.input_to(&mut core, Input::Wake),
            false => self.finish_input(&mut core),
        }
        while let Some(input) = self.shared(self.me).next(&mut core, Reader::Owner) {
            self.input_to(&mut core, input);
            if self.must_yield.get() || self.moment().elapsed() >= TURN_MAX {
                self.must_yield.set(true);
                return drop(self.mailbox(self.me).send(Mail::Messages));
            }
        }
    }

    /// Runs the shards that this thread has sent messages to, or wakes their threads. Returns whether there were any.
    pub(super) fn run_pending_shards(&self) -> bool {
        let mut has_run = false;
        loop {
            let receiver = self.pending_shards.receivers.borrow_mut().pop_front();
            if let Some(shard) = receiver {
                has_run = true;
                if !self.run_shard(shard) {
                    self.wake_owner(shard);
                }
                continue;
            }
            let Some(shard) = self.pending_shards.waking.borrow_mut().pop_front() else { return has_run };
            self.enqueue((shard, shard), Message::WakeFetches, true);
        }
    }

    /// Returns false if anything is left for the shard's own thread.
    fn run_shard(&self, id: ShardId) -> bool {
        let (shared, clock) = (self.shared(id), self.resources.clock);
        let Ok(mut core) = shared.core.try_lock() else { return false };
        while let Some(armed) = core.armed
            && core.outbox.outputs.is_empty()
            && let now = Instant::now()
            && thread_load::has_spare_time(now)
        {
            let message = shared.next(&mut core, Reader::Borrower(self.me));
            match message.or_else(|| core.is_due(clock.at(now)).then_some(Input::Wake)) {
                None => return shared.plan_wake(&core, clock).is_none_or(|at| at >= armed),
                Some(input) if id == self.me => self.input_to(&mut core, input),
                Some(input) => {
                    self.handle(&mut core, input);
                    for output in core.outbox.outputs.extract_if(.., |it| matches!(it, Output::ToShard { .. })) {
                        if let Output::ToShard { to, message } = output {
                            self.post(id, to, message);
                        }
                    }
                }
            }
        }
        false
    }
}
