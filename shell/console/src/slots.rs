//! Limits the calls that hold records in memory: searches, tails, exports and the like.

use crate::error::ApiError;
use crate::options::LocalNode;
use std::cell::RefCell;
use std::rc::Rc;

const SLOTS_MAX: usize = 8;
/// So that one user cannot lock the others out.
const SLOTS_PER_USER_MAX: usize = 4;

const FETCH_BYTES_MAX: usize = 16 << 20;
const SCHEMA_BYTES_MAX: usize = 40 << 20;

/// The memory of one slot. A whole batch and a whole schema are held in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// For the records that are fetched ahead.
    pub fetch_bytes: usize,
    /// For the cache of parsed schemas.
    pub schema_bytes: usize,
}

impl Share {
    pub fn of(node: Option<&dyn LocalNode>) -> Share {
        Share::within(node.map_or(usize::MAX, LocalNode::memory_bytes))
    }

    fn within(all_bytes: usize) -> Share {
        let half = all_bytes / SLOTS_MAX / 2;
        Share { fetch_bytes: half.min(FETCH_BYTES_MAX), schema_bytes: half.min(SCHEMA_BYTES_MAX) }
    }
}

/// The user of each slot in use.
#[derive(Clone, Default)]
pub struct Slots(Rc<RefCell<Vec<Option<String>>>>);

/// Released when dropped.
pub struct Slot {
    slots: Slots,
    user: Option<String>,
    _memory: Option<Box<dyn Send>>,
}

impl Slots {
    pub fn take(&self, user: Option<String>, node: Option<&dyn LocalNode>) -> Result<Slot, ApiError> {
        let mut users = self.0.borrow_mut();
        if users.len() >= SLOTS_MAX {
            return Err(ApiError::busy(format!(
                "the console is already running {SLOTS_MAX} searches, tails or exports: stop one, or try again"
            )));
        }
        if user.is_some() && users.iter().filter(|other| **other == user).count() >= SLOTS_PER_USER_MAX {
            return Err(ApiError::busy(format!(
                "you are already running {SLOTS_PER_USER_MAX} searches, tails or exports: stop one first"
            )));
        }
        users.push(user.clone());
        let Share { fetch_bytes, schema_bytes } = Share::of(node);
        Ok(Slot { slots: self.clone(), user, _memory: node.map(|node| node.charge_memory(fetch_bytes + schema_bytes)) })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut users = self.slots.0.borrow_mut();
        if let Some(index) = users.iter().position(|user| *user == self.user) {
            users.swap_remove(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_slots_together_fit_into_the_brokers_memory_for_http() {
        assert_eq!(Share::within(16 << 20), Share { fetch_bytes: 1 << 20, schema_bytes: 1 << 20 });
        assert_eq!(Share::of(None), Share { fetch_bytes: 16 << 20, schema_bytes: 40 << 20 });
    }

    #[test]
    fn a_user_gets_half_of_the_slots() {
        let slots = Slots::default();
        let take = |user: &str| std::iter::from_fn(|| slots.take(Some(user.to_owned()), None).ok()).collect::<Vec<_>>();
        let (first, second) = (take("alice"), take("bob"));
        assert_eq!((first.len(), second.len(), take("carol").len()), (4, 4, 0));
        drop(first);
        assert_eq!(take("carol").len(), 4);
    }
}
