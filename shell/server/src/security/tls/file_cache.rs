//! Caches parsed key and trust stores until their files change. The caller supplies the files' sizes and modification
//! times.

use std::sync::{Arc, Mutex, PoisonError, RwLock};
use vltava_client::stores::Stamp;

pub struct FileCache<T> {
    now: RwLock<Arc<T>>,
    /// The stamps of the files when they were last read, even if their content was invalid.
    seen: Mutex<[Stamp; 2]>,
}

impl<T> FileCache<T> {
    /// `seen` must be taken before the files are read, so that a change during the read is detected.
    pub fn new(seen: [Stamp; 2], value: T) -> FileCache<T> {
        FileCache { now: RwLock::new(Arc::new(value)), seen: Mutex::new(seen) }
    }

    pub fn now(&self) -> Arc<T> {
        Arc::clone(&self.now.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Reloads the value if the files have changed, and keeps the previous one on failure. None if they have not.
    pub fn reload(&self, stamps: [Stamp; 2], make: impl FnOnce() -> Result<T, String>) -> Option<Result<(), String>> {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        if *seen == stamps {
            return None;
        }
        *seen = stamps;
        Some(make().map(|made| *self.now.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(made)))
    }
}
