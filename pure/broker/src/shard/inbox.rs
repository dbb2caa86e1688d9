//! The queue of a shard's messages from other shards.
//!
//! Fetch sessions span shards. If fetches queued behind the writes to one hot partition, that backlog would delay the
//! whole broker, and get it demoted. But most messages rely on their order, so each has one of three classes:
//!
//! | Class | Messages | Rule |
//! |---|---|---|
//! | `Overtakes` | The operations of fetches, outcomes, notifications, pings | Passes the waiting messages that yield |
//! | `Yields` | Other calls, such as writes, and their cancellations | Passes nothing |
//! | `Strict` | All others, and calls with operations of both classes | Passes nothing, and nothing passes it |
//!
//! Messages of the same class always keep their order. Every eighth `pop` protects the oldest yielding call from later
//! arrivals, so that fetches cannot starve writes.
//!
//! For example, write 1, write 2, fetch 1, a metadata image and fetch 2 arrive in this order. The shard handles fetch
//! 1, write 1, write 2, the image and fetch 2.

use crate::interface::Message;
use crate::interface::operation::{PartitionOp, ShardOp};
use std::collections::VecDeque;
use types::ShardId;

/// After so many messages, the oldest call can no longer be overtaken.
const OVERTAKEN_MAX: u8 = 8;

/// The messages that wait for one shard. It needs no limit of its own: each message belongs to a request or a fetch
/// session, and those are limited.
#[derive(Default)]
pub struct Inbox {
    /// The messages whose position is final. They are handled before those in `back`.
    front: VecDeque<(ShardId, Message)>,
    /// The yielding messages that may still be overtaken.
    back: VecDeque<(ShardId, Message)>,
    /// The calls of `pop` since it last protected a message.
    overtaken: u8,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Overtakes,
    Yields,
    Strict,
}

impl Inbox {
    /// Adjacent notifications are merged, as are the outcomes of one call.
    pub fn push(&mut self, from: ShardId, message: Message) {
        match order(&message) {
            Order::Yields => return self.back.push_back((from, message)),
            Order::Strict => {
                types::mark!("inbox-strict-follows-call", !self.back.is_empty());
                self.front.append(&mut self.back);
            }
            Order::Overtakes => types::mark!("inbox-overtakes", self.back.iter().any(|(sender, _)| *sender == from)),
        }
        match (self.front.back_mut().map(|(_, last)| last), message) {
            (Some(Message::PartitionsChanged(all)), Message::PartitionsChanged(more)) => {
                types::mark!("inbox-merges-notifications");
                all.extend(more);
            }
            (Some(Message::Return { call: last, outcomes: all }), Message::Return { call, outcomes })
                if *last == call =>
            {
                types::mark!("inbox-merges-outcomes");
                all.extend(outcomes);
            }
            (_, message) => self.front.push_back((from, message)),
        }
    }

    pub fn pop(&mut self) -> Option<(ShardId, Message)> {
        self.overtaken = (self.overtaken + 1) % OVERTAKEN_MAX;
        if self.overtaken == 0 {
            types::mark!("inbox-protects-call", !self.front.is_empty() && !self.back.is_empty());
            self.front.extend(self.back.pop_front());
        }
        self.front.pop_front().or_else(|| self.back.pop_front())
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.front.is_empty() && self.back.is_empty()
    }
}

fn order(message: &Message) -> Order {
    match message {
        Message::Call { works, .. } => {
            let orders = works.iter().map(|(_, shard_op)| order_of_operation(shard_op));
            orders.reduce(|all, next| if all == next { all } else { Order::Strict }).unwrap_or(Order::Strict)
        }
        Message::Return { .. }
        | Message::PartitionsChanged(_)
        | Message::WakeFetches
        | Message::Fetcher(_)
        | Message::Ping => Order::Overtakes,
        Message::Cancel { .. } => Order::Yields,
        _ => Order::Strict,
    }
}

/// Every operation of a fetch overtakes, so that they stay in order. They are cheap, because a read returns only references.
fn order_of_operation(shard_op: &ShardOp) -> Order {
    use PartitionOp::{FetchInSession, Forgotten, Unsent, Unsubscribe, Warm};
    match shard_op {
        ShardOp::Partition {
            op: FetchInSession { .. } | Forgotten { .. } | Unsubscribe { .. } | Unsent { .. } | Warm(_),
            ..
        }
        | ShardOp::PollSession { .. } => Order::Overtakes,
        _ => Order::Yields,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::operation::{CallId, Outcome};

    /// `c` is a client's call, `x` its cancellation, `n` a notification, `p` a ping and `s` a stop.
    fn message(letter: char) -> Message {
        match letter {
            'c' => Message::Call { call: CallId(1), works: vec![(0, ShardOp::DescribePlan)] },
            'x' => Message::Cancel { call: CallId(1) },
            'n' => Message::PartitionsChanged(Vec::new()),
            'p' => Message::Ping,
            _ => Message::Stop,
        }
    }

    /// The positions of the messages, in the order of their delivery.
    fn delivered(letters: &str) -> Vec<u16> {
        let mut inbox = Inbox::default();
        (0..).zip(letters.chars()).for_each(|(at, letter)| inbox.push(ShardId(at), message(letter)));
        std::iter::from_fn(|| inbox.pop()).map(|(from, _)| from.0).collect()
    }

    #[test]
    fn only_calls_are_overtaken() {
        assert_eq!(delivered("ccxpn"), [3, 4, 0, 1, 2]);
        assert_eq!(delivered("cscp"), [0, 1, 3, 2]);
        assert_eq!(delivered("nnsn"), [0, 2, 3], "only adjacent notifications are merged");
    }

    #[test]
    fn a_long_backlog_of_calls_keeps_its_order() {
        assert_eq!(delivered(&"cx".repeat(10)), Vec::from_iter(0..20));
    }

    #[test]
    fn only_adjacent_outcomes_of_one_call_are_merged() {
        let mut inbox = Inbox::default();
        for (index, call) in (0..).zip([1, 1, 2, 1]) {
            inbox.push(ShardId(0), Message::Return { call: CallId(call), outcomes: vec![(index, Outcome::Changed)] });
        }
        let returned = std::iter::from_fn(|| inbox.pop()).map(|(_, message)| {
            let Message::Return { call, outcomes } = message else { panic!("only outcomes were sent") };
            (call.0, Vec::from_iter(outcomes.into_iter().map(|(index, _)| index)))
        });
        assert_eq!(Vec::from_iter(returned), [(1, vec![0, 1]), (2, vec![2]), (1, vec![3])]);
    }

    #[test]
    fn a_call_is_not_overtaken_for_ever() {
        let mut inbox = Inbox::default();
        inbox.push(ShardId(1), message('c'));
        let mut next = || {
            inbox.push(ShardId(0), message('p'));
            inbox.pop().map(|(from, _)| from)
        };
        assert!((0..=OVERTAKEN_MAX).any(|_| next() == Some(ShardId(1))));
    }
}
