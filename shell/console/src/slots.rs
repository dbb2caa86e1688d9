//! Limits the calls that hold records in memory: searches, tails, exports and the like.

use crate::error::ApiError;
use std::cell::RefCell;
use std::rc::Rc;

const SLOTS_MAX: usize = 8;
/// So that one user cannot lock the others out.
const SLOTS_PER_USER_MAX: usize = 4;

/// The user of each slot in use.
#[derive(Clone, Default)]
pub struct Slots(Rc<RefCell<Vec<Option<String>>>>);

/// Released when dropped.
pub struct Slot {
    slots: Slots,
    user: Option<String>,
}

impl Slots {
    pub fn take(&self, user: Option<String>) -> Result<Slot, ApiError> {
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
        Ok(Slot { slots: self.clone(), user })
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
    fn a_user_gets_half_of_the_slots() {
        let slots = Slots::default();
        let take = |user: &str| std::iter::from_fn(|| slots.take(Some(user.to_owned())).ok()).collect::<Vec<_>>();
        let (first, second) = (take("alice"), take("bob"));
        assert_eq!((first.len(), second.len(), take("carol").len()), (4, 4, 0));
        drop(first);
        assert_eq!(take("carol").len(), 4);
    }
}
