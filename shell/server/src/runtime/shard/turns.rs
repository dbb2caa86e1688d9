//! Lets connections whose requests take long to serve have their turns one at a time, with all other work of the shard between
//! them. A light request then waits for one heavy turn, not for one of each heavy connection.

use super::ShardDriver;
use crate::network::connection::Connection;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use tokio::sync::Notify;

#[derive(Default)]
pub(super) struct HeavyTurns {
    queue: RefCell<VecDeque<Weak<Connection>>>,
    has_queued: Notify,
}

impl ShardDriver {
    pub fn queue_heavy_turn(&self, connection: &Rc<Connection>) {
        self.heavy_turns.queue.borrow_mut().push_back(Rc::downgrade(connection));
        self.heavy_turns.has_queued.notify_one();
    }

    pub(super) async fn run_heavy_turns(self: Rc<ShardDriver>) {
        loop {
            let next = self.heavy_turns.queue.borrow_mut().pop_front();
            match next {
                None => self.heavy_turns.has_queued.notified().await,
                Some(connection) => {
                    connection.upgrade().inspect(|connection| connection.grant_turn());
                    // The runtime polls the sockets and runs the other tasks first.
                    tokio::task::yield_now().await;
                }
            }
        }
    }
}
