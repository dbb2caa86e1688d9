//! Lets the binary delay the node's readiness until a task of its own has finished.

use broker::HealthIssue;
use std::sync::{Arc, Mutex, PoisonError};

/// The task's entry in `/health`. Clones share it, and by default there is none.
#[derive(Clone, Debug, Default)]
pub struct StartupTask(Arc<Mutex<Option<HealthIssue>>>);

impl StartupTask {
    /// The node is not ready until `finish`.
    pub fn set_pending(&self, kind: &'static str, text: String) {
        self.set(Some(HealthIssue::hinders(kind, text)));
    }

    /// `warning` is the kind and text of an entry that stays.
    pub fn finish(&self, warning: Option<(&'static str, String)>) {
        self.set(warning.map(|(kind, text)| HealthIssue::note(kind, text)));
    }

    pub(crate) fn issue(&self) -> Option<HealthIssue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn set(&self, issue: Option<HealthIssue>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = issue;
    }
}
