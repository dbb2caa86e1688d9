//! Lets blocking functions overlap their requests, on threads that the caller provides.

use std::sync::OnceLock;

/// The most segments of a partition that are read at once.
pub(crate) const WINDOW: usize = 16;

/// Calls the task once for each number below the count, and returns when all have ended.
#[derive(Clone, Copy, Debug)]
pub struct Parallel(pub fn(usize, &(dyn Fn(usize) + Sync)));

impl Parallel {
    pub const SERIAL: Parallel = Parallel(|count, task| (0..count).for_each(task));

    /// The results are in the order of the items.
    pub fn map<T: Sync, R: Send + Sync>(self, items: &[T], task: impl Fn(&T) -> R + Sync) -> Vec<R> {
        let results = Vec::from_iter(items.iter().map(|_| OnceLock::new()));
        (self.0)(items.len(), &|at| drop(results[at].set(task(&items[at]))));
        results.into_iter().map(|result| result.into_inner().expect("every task has run")).collect()
    }
}
