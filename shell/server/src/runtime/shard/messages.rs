//! Delivers the messages between shards.
//!
//! Waking a thread costs more than most messages. So a thread with spare time borrows the idle shards that it has messages for, and
//! runs them itself. A quiet broker then works like one thread, and a busy one uses them all.
//!
//! Sockets, jobs and timers stay with a shard's own thread: a borrower leaves every output but messages to it. The control shard
//! neither borrows nor is borrowed, so that no disk can block it.
//!
//! Any other thread can block on a disk, which has two consequences:
//!
//! - Whatever waits for a borrower is recorded in the shard's `Queue`. The ticker finds it there, and passes it to another thread.
//! - Once a shard's own thread has been woken, no borrower runs the shard. The watchdog's `Message::Ping` always wakes that thread,
//!   so the control shard receives nothing more from a shard whose thread is stuck.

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
    /// Whether its thread may borrow other shards, and other threads may borrow it.
    pub borrows: bool,
    /// Only the shard's own thread waits for this lock, and no thread holds two.
    core: Mutex<Core>,
    queue: Mutex<Queue>,
    /// The tick at which the ticker must wake it, or `u64::MAX`.
    tick_us: AtomicU64,
}

pub(super) struct Core {
    pub shard: Shard,
    /// Between inputs, holds the outputs that a borrower has left for the shard's own thread.
    pub outbox: Outbox,
    /// When the shard's own thread wakes at the latest. `None` unless the shard is running.
    pub armed: Option<Instant>,
}

impl Core {
    pub fn is_due(&self, now: types::Instant) -> bool {
        self.shard.next_wake().is_some_and(|at| at <= now)
    }
}

/// A shard's waiting messages, and which thread is responsible for them.
#[derive(Default)]
struct Queue {
    inbox: Inbox,
    /// The thread that will look at the inbox again.
    reader: Reader,
    /// The shard has sent itself `Message::WakeFetches`. It is held back until the thread that ran the shard has also run its other
    /// pending shards, so that one fetch response carries the changes of all of them.
    holds_wake: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Reader {
    #[default]
    None,
    /// The shard is in the `PendingShards` of this shard's thread, which may be its own.
    Borrower(ShardId),
    /// The shard's own thread was sent `Mail::Messages`.
    Owner,
}

/// What a sender must do so that its message is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Duty {
    None,
    /// Run the receiver at the end of the turn.
    Borrow,
    /// Send `Mail::Messages` to the receiver's thread.
    WakeOwner,
}

/// A borrower must not run the shard, because its own thread has been woken.
#[derive(Debug, PartialEq, Eq)]
struct LeftToOwner;

/// What this thread does for shards at the end of its turn.
#[derive(Default)]
pub(super) struct PendingShards {
    /// The shards that it has sent messages to, or that the ticker has given it.
    receivers: RefCell<VecDeque<ShardId>>,
    /// The shards whose `Message::WakeFetches` it releases when those have run.
    waking: RefCell<VecDeque<ShardId>>,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Run(ShardId),
    ReleaseWake(ShardId),
}

impl Queue {
    /// Adds a message on the thread of the shard `thread`. The reader changes under the same lock, so that no borrower can take a
    /// message that is meant for the shard's own thread.
    fn push(&mut self, from: ShardId, message: Message, thread: ShardId, may_borrow: bool) -> Duty {
        self.inbox.push(from, message);
        match self.reader {
            Reader::Owner => Duty::None,
            Reader::Borrower(borrower) if borrower == thread => Duty::None,
            // Another borrower may be blocked, so it is not relied on.
            Reader::None | Reader::Borrower(_) if may_borrow => {
                self.reader = Reader::Borrower(thread);
                Duty::Borrow
            }
            Reader::None | Reader::Borrower(_) => self.leave_to_owner(),
        }
    }

    fn leave_to_owner(&mut self) -> Duty {
        match std::mem::replace(&mut self.reader, Reader::Owner) {
            Reader::Owner => Duty::None,
            Reader::None | Reader::Borrower(_) => Duty::WakeOwner,
        }
    }

    /// Takes the next message. A reader that finds none is no longer responsible for the inbox.
    fn pop(&mut self, reader: Reader) -> Option<Input> {
        let next = self.inbox.pop();
        if next.is_none() && self.reader == reader {
            self.reader = Reader::None;
        }
        next.map(|(from, message)| Input::FromShard { from, message })
    }

    /// As `pop`, for the thread of the shard `thread`, which runs `shard` at the end of its turn.
    fn pop_borrowed(&mut self, shard: ShardId, thread: ShardId) -> Result<Option<Input>, LeftToOwner> {
        if self.reader == Reader::Owner && thread != shard {
            return Err(LeftToOwner);
        }
        Ok(self.pop(Reader::Borrower(thread)))
    }

    fn hold_wake(&mut self) {
        self.holds_wake = true;
    }

    /// Moves a held `Message::WakeFetches` to the inbox. Any thread may do so, not only the one that has held it back.
    fn release_wake(&mut self, shard: ShardId, thread: ShardId, may_borrow: bool) -> Duty {
        match std::mem::take(&mut self.holds_wake) {
            true => self.push(shard, Message::WakeFetches, thread, may_borrow),
            false => Duty::None,
        }
    }

    /// Whether a message waits for the end of some thread's turn, which a blocked thread does not reach.
    fn awaits_borrower(&self) -> bool {
        self.holds_wake || matches!(self.reader, Reader::Borrower(_)) && !self.inbox.is_empty()
    }
}

impl PendingShards {
    fn add_receiver(&self, shard: ShardId) {
        self.receivers.borrow_mut().push_back(shard);
    }

    fn add_wake(&self, shard: ShardId) {
        self.waking.borrow_mut().push_back(shard);
    }

    /// The ticker also passes on the shards whose `Message::WakeFetches` another thread holds back.
    fn add_ticked(&self, shards: &[ShardId]) {
        self.receivers.borrow_mut().extend(shards);
        self.waking.borrow_mut().extend(shards);
    }

    fn next_step(&self) -> Option<Step> {
        let receiver = self.receivers.borrow_mut().pop_front();
        receiver.map(Step::Run).or_else(|| self.waking.borrow_mut().pop_front().map(Step::ReleaseWake))
    }
}

impl SharedShard {
    pub fn new(shard: Shard, borrows: bool) -> SharedShard {
        let core = Mutex::new(Core { shard, outbox: Outbox::default(), armed: None });
        SharedShard { borrows, core, queue: Mutex::default(), tick_us: u64::MAX.into() }
    }

    /// Whether the ticker must have it run: its periodic work is due, or its messages depend on a thread that may be blocked.
    pub fn awaits_tick(&self, now: types::Instant) -> bool {
        self.tick_us.load(SeqCst) <= now.0 || self.borrows && self.queue().awaits_borrower()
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
    fn queue_to_read(&self, _: &mut Core) -> MutexGuard<'_, Queue> {
        self.queue()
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

    pub(super) fn tick(&self, shards: &[ShardId]) {
        self.pending_shards.add_ticked(shards);
    }

    /// The caller holds the sender's lock, which keeps its messages in order.
    pub(super) fn post(&self, from: ShardId, to: ShardId, message: Message) {
        if matches!(message, Message::WakeFetches) {
            self.shared(to).queue().hold_wake();
            return self.pending_shards.add_wake(to);
        }
        // A shard sends itself a message to let its connections have a turn first.
        self.must_yield.set(self.must_yield.get() || from == to);
        let may_borrow = from != to && self.may_borrow(to);
        self.update_queue(to, |queue| queue.push(from, message, self.me, may_borrow));
    }

    fn may_borrow(&self, shard: ShardId) -> bool {
        self.shared(self.me).borrows && self.shared(shard).borrows && thread_load::has_spare_time(self.moment())
    }

    /// Changes a shard's queue, and performs the resulting duty after releasing its lock.
    fn update_queue(&self, shard: ShardId, change: impl FnOnce(&mut Queue) -> Duty) {
        let duty = change(&mut self.shared(shard).queue());
        match duty {
            Duty::None => {}
            Duty::Borrow => self.pending_shards.add_receiver(shard),
            // The shard may have stopped.
            Duty::WakeOwner => drop(self.mailbox(shard).send(Mail::Messages)),
        }
    }

    /// Handles this shard's messages for one turn, and what a borrower has left.
    pub(super) fn take_messages(&self) {
        let mut core = self.core();
        match core.is_due(self.resources.clock.at(self.moment())) {
            true => self.input_to(&mut core, Input::Wake),
            false => self.finish_input(&mut core),
        }
        loop {
            let Some(input) = self.shared(self.me).queue_to_read(&mut core).pop(Reader::Owner) else { return };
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
        while let Some(step) = self.pending_shards.next_step() {
            match step {
                Step::Run(shard) => {
                    has_run = true;
                    if !self.run_shard(shard) {
                        self.update_queue(shard, Queue::leave_to_owner);
                    }
                }
                Step::ReleaseWake(shard) => {
                    let may_borrow = self.may_borrow(shard);
                    self.update_queue(shard, |queue| queue.release_wake(shard, self.me, may_borrow));
                }
            }
        }
        has_run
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
            let Ok(message) = shared.queue_to_read(&mut core).pop_borrowed(id, self.me) else { return false };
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

#[cfg(test)]
mod tests {
    use super::*;

    const CONTROL: ShardId = ShardId(0);
    /// The shard whose queue is tested.
    const OWN: ShardId = ShardId(1);
    const FIRST: ShardId = ShardId(2);
    const SECOND: ShardId = ShardId(3);

    /// Sends a message from the shard of a thread that has spare time.
    fn send(queue: &mut Queue, thread: ShardId) -> Duty {
        queue.push(thread, Message::CleanerTurn, thread, true)
    }

    /// The control shard never borrows.
    fn ping(queue: &mut Queue) -> Duty {
        queue.push(CONTROL, Message::Ping, CONTROL, false)
    }

    fn name(input: &Input) -> &'static str {
        match input {
            Input::FromShard { message: Message::Ping, .. } => "ping",
            Input::FromShard { message: Message::WakeFetches, .. } => "wake",
            _ => "message",
        }
    }

    fn drain_as_owner(queue: &mut Queue) -> Vec<&'static str> {
        std::iter::from_fn(|| queue.pop(Reader::Owner)).map(|input| name(&input)).collect()
    }

    fn drain_as_borrower(queue: &mut Queue, thread: ShardId) -> Result<Vec<&'static str>, LeftToOwner> {
        std::iter::from_fn(|| queue.pop_borrowed(OWN, thread).transpose()).map(|input| Ok(name(&input?))).collect()
    }

    fn steps(pending: &PendingShards) -> Vec<Step> {
        std::iter::from_fn(|| pending.next_step()).collect()
    }

    #[test]
    fn an_idle_shard_is_borrowed_once_until_its_inbox_is_empty() {
        let queue = &mut Queue::default();
        assert_eq!([send(queue, FIRST), send(queue, FIRST)], [Duty::Borrow, Duty::None]);
        assert_eq!(drain_as_borrower(queue, FIRST), Ok(vec!["message"; 2]));
        assert_eq!(send(queue, FIRST), Duty::Borrow);
    }

    #[test]
    fn the_owner_is_woken_once_until_its_inbox_is_empty() {
        let queue = &mut Queue::default();
        assert_eq!(
            [ping(queue), send(queue, FIRST), queue.leave_to_owner()],
            [Duty::WakeOwner, Duty::None, Duty::None]
        );
        assert!(queue.pop(Reader::Owner).is_some());
        assert_eq!(send(queue, FIRST), Duty::None, "the owner has not finished");
        assert_eq!(drain_as_owner(queue), ["message"; 2]);
        assert_eq!(ping(queue), Duty::WakeOwner);
    }

    #[test]
    fn a_sender_does_not_rely_on_another_borrower() {
        let queue = &mut Queue::default();
        assert_eq!(
            [send(queue, FIRST), send(queue, SECOND), ping(queue)],
            [Duty::Borrow, Duty::Borrow, Duty::WakeOwner]
        );
    }

    #[test]
    fn only_the_responsible_reader_makes_a_shard_idle() {
        let queue = &mut Queue::default();
        assert_eq!([send(queue, FIRST), send(queue, SECOND)], [Duty::Borrow; 2]);
        assert_eq!(drain_as_borrower(queue, FIRST), Ok(vec!["message"; 2]));
        assert_eq!(queue.reader, Reader::Borrower(SECOND));
        assert_eq!(drain_as_borrower(queue, SECOND), Ok(vec![]));
        assert_eq!(queue.reader, Reader::None);
    }

    #[test]
    fn a_borrower_that_cannot_finish_wakes_the_owner() {
        let queue = &mut Queue::default();
        assert_eq!([send(queue, FIRST), queue.leave_to_owner()], [Duty::Borrow, Duty::WakeOwner]);
        assert_eq!(drain_as_owner(queue), ["message"]);
    }

    #[test]
    fn a_borrower_does_not_respond_to_a_ping_for_a_stuck_thread() {
        let queue = &mut Queue::default();
        assert_eq!([send(queue, FIRST), ping(queue)], [Duty::Borrow, Duty::WakeOwner]);
        assert_eq!(drain_as_borrower(queue, FIRST), Err(LeftToOwner));
        assert_eq!(drain_as_borrower(queue, SECOND), Err(LeftToOwner), "nor does the thread that the ticker chose");
        assert_eq!(drain_as_owner(queue), ["message", "ping"]);
        assert_eq!(send(queue, FIRST), Duty::Borrow, "the thread has recovered");
    }

    #[test]
    fn the_own_thread_responds_to_a_ping_at_the_end_of_any_turn() {
        let queue = &mut Queue::default();
        assert_eq!(ping(queue), Duty::WakeOwner);
        assert_eq!(drain_as_borrower(queue, OWN), Ok(vec!["ping"]));
        assert_eq!(queue.reader, Reader::Owner, "its mail is still pending");
    }

    #[test]
    fn fetches_are_woken_after_all_pending_shards_have_run() {
        let pending = PendingShards::default();
        pending.add_wake(OWN);
        pending.add_receiver(FIRST);
        assert_eq!(pending.next_step(), Some(Step::Run(FIRST)));
        pending.add_receiver(SECOND);
        assert_eq!(steps(&pending), [Step::Run(SECOND), Step::ReleaseWake(OWN)]);
    }

    #[test]
    fn a_held_wake_is_delivered_once_and_only_after_its_release() {
        let queue = &mut Queue::default();
        queue.hold_wake();
        queue.hold_wake();
        assert_eq!(drain_as_borrower(queue, FIRST), Ok(vec![]));
        assert_eq!([(); 2].map(|()| queue.release_wake(OWN, FIRST, false)), [Duty::WakeOwner, Duty::None]);
        assert_eq!(drain_as_owner(queue), ["wake"]);
    }

    #[test]
    fn a_tick_delivers_the_wake_that_a_blocked_borrower_holds_back() {
        let queue = &mut Queue::default();
        // The first thread holds the message back, and blocks in another shard.
        queue.hold_wake();
        assert!(queue.awaits_borrower());

        let pending = PendingShards::default();
        pending.add_ticked(&[OWN]);
        assert_eq!(steps(&pending), [Step::Run(OWN), Step::ReleaseWake(OWN)]);
        assert_eq!(queue.release_wake(OWN, SECOND, true), Duty::Borrow);
        assert_eq!(drain_as_borrower(queue, SECOND), Ok(vec!["wake"]));
        assert!(!queue.awaits_borrower());
        assert_eq!(queue.release_wake(OWN, FIRST, true), Duty::None, "the first thread has nothing left to do");
    }

    #[test]
    fn a_tick_delivers_the_messages_that_wait_for_a_blocked_borrower() {
        let queue = &mut Queue::default();
        assert_eq!(send(queue, FIRST), Duty::Borrow);
        assert!(queue.awaits_borrower());
        assert_eq!(drain_as_borrower(queue, OWN), Ok(vec!["message"]));
        assert!(!queue.awaits_borrower());
        assert_eq!(ping(queue), Duty::WakeOwner);
        assert!(!queue.awaits_borrower(), "a thread that has mail needs no tick");
    }
}
