//! The interface of a simulated client: network events in, network actions out.

use bytes::Bytes;
use std::net::Ipv4Addr;
use types::{Instant, Now};

/// A connection, numbered by the client or shard that opened it.
pub use broker::LinkId;

#[derive(Clone, Debug)]
pub enum ActorInput {
    /// The time that `next_wake` named has come; also the very first input.
    Wake,
    Connected(LinkId),
    /// Bytes as the network cut them.
    Received(LinkId, Bytes),
    /// The connection is gone, or never came about.
    Closed(LinkId),
}

#[derive(Debug)]
pub enum ActorOutput {
    Connect { link: LinkId, host: String },
    Send { link: LinkId, bytes: Bytes },
    Close { link: LinkId },
}

pub trait Actor {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>);
    fn next_wake(&self) -> Option<Instant>;

    /// The source address of its connections.
    fn address(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, 0, 1, 1)
    }
}

/// A client whose process has ended.
pub struct Retired;

impl Actor for Retired {
    fn handle(&mut self, _: Now, _: ActorInput, _: &mut Vec<ActorOutput>) {}

    fn next_wake(&self) -> Option<Instant> {
        None
    }
}

impl<T: Actor + ?Sized> Actor for Box<T> {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        (**self).handle(now, input, out);
    }

    fn next_wake(&self) -> Option<Instant> {
        (**self).next_wake()
    }

    fn address(&self) -> Ipv4Addr {
        (**self).address()
    }
}
