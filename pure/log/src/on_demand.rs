//! State that takes one word until it is first changed, for the many partitions that never need it.

use std::ops::{Deref, DerefMut};

#[derive(Clone, Debug, Default)]
pub(crate) struct OnDemand<T>(Option<Box<T>>);

pub(crate) trait Empty: Default + 'static {
    /// Equal to the default.
    fn empty() -> &'static Self;
}

impl<T: Empty> Deref for OnDemand<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or(T::empty())
    }
}

impl<T: Empty> DerefMut for OnDemand<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_default()
    }
}
