//! Level-triggered epoll for readable sockets.

use crate::Result;
use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::io::Errno;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

const EVENTS_MAX: usize = 256;

pub struct Poller {
    epoll: OwnedFd,
    events: Vec<Event>,
}

impl Poller {
    pub fn new() -> Result<Poller> {
        Ok(Poller { epoll: epoll::create(CreateFlags::CLOEXEC)?, events: Vec::with_capacity(EVENTS_MAX) })
    }

    pub fn add(&self, socket: impl AsFd, token: usize) -> Result<()> {
        Ok(epoll::add(&self.epoll, socket, EventData::new_u64(token.try_into()?), EventFlags::IN)?)
    }

    /// Replaces `tokens` with those of the readable sockets.
    pub fn wait(&mut self, timeout: Duration, tokens: &mut Vec<usize>) -> Result<()> {
        match epoll::wait(&self.epoll, spare_capacity(&mut self.events), Some(&timeout.try_into()?)) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        tokens.clear();
        tokens.extend(self.events.drain(..).map(|event| usize::try_from(event.data.u64()).expect("it was a usize")));
        Ok(())
    }
}
