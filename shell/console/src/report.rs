//! Collects the progress and the warnings of an operation, and carries the request to stop it.

use operations::session::{Progress, Unit};
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use tokio::sync::watch;

const WARNINGS_MAX: usize = 20;

#[derive(Clone, Default)]
pub struct Report(Rc<State>);

#[derive(Default)]
struct State {
    position: Cell<u64>,
    total: Cell<Option<u64>>,
    is_bytes: Cell<bool>,
    message: RefCell<String>,
    warnings: RefCell<Vec<String>>,
    stop: watch::Sender<bool>,
}

impl Report {
    pub fn begin(&self, total: Option<u64>, unit: Unit) {
        self.0.position.set(0);
        self.0.total.set(total);
        self.0.is_bytes.set(unit == Unit::Bytes);
    }

    pub fn progress_json(&self) -> Value {
        let unit = if self.0.is_bytes.get() { "bytes" } else { "items" };
        json!({ "position": self.0.position.get(), "total": self.0.total.get(), "unit": unit, "message": *self.0.message.borrow() })
    }

    pub fn warnings(&self) -> Vec<String> {
        self.0.warnings.borrow().clone()
    }

    pub fn stop(&self) {
        self.0.stop.send_replace(true);
    }

    pub fn is_stopped(&self) -> bool {
        *self.0.stop.borrow()
    }

    pub async fn stopped(self) {
        // The sender lives as long as `self`, so this cannot fail.
        let _ = self.0.stop.subscribe().wait_for(|is_stopped| *is_stopped).await;
    }
}

impl Progress for Report {
    fn is_visible(&self) -> bool {
        true
    }

    fn set_position(&self, position: u64) {
        self.0.position.set(position);
    }

    fn set_message(&self, message: String) {
        self.0.message.replace(message);
    }

    fn warn(&self, warning: &str) {
        let mut warnings = self.0.warnings.borrow_mut();
        if warnings.len() < WARNINGS_MAX && !warnings.iter().any(|known| known == warning) {
            warnings.push(warning.to_owned());
        }
    }

    fn finish(&self) {
        self.0.position.set(self.0.total.get().unwrap_or(self.0.position.get()));
        self.0.message.take();
    }
}
