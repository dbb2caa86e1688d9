//! The event queue, ordered by time and then by insertion.

use std::collections::BTreeMap;
use types::Instant;

#[derive(Debug)]
pub struct Schedule<E> {
    /// Boxed, because the tree moves its values and events are large.
    events: BTreeMap<(Instant, u64), Box<E>>,
    planned: u64,
}

impl<E> Default for Schedule<E> {
    fn default() -> Self {
        Schedule { events: BTreeMap::new(), planned: 0 }
    }
}

impl<E> Schedule<E> {
    pub fn plan(&mut self, at: Instant, event: E) {
        self.events.insert((at, self.planned), Box::new(event));
        self.planned += 1;
    }

    pub fn cancel(&mut self, is_cancelled: impl Fn(&E) -> bool) {
        self.events.retain(|_, event| !is_cancelled(event));
    }

    /// Removes the next event if it is due by `until`.
    pub fn next(&mut self, until: Instant) -> Option<(Instant, E)> {
        let first = self.events.first_entry()?;
        let at = first.key().0;
        (at <= until).then(|| (at, *first.remove()))
    }
}
