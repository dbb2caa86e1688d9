//! What the broker needs from a schema registry to validate records. The binary supplies it.

pub use metadata::schema_validation::{Rule, Rules, Strategy, Violation};
pub use record::Record;
use std::any::Any;

/// Checks records against a snapshot of the registry, which is empty at first. Each shard has its own.
pub trait Validator: Send {
    /// The check for the records of one batch. It must not block.
    fn checker<'a>(&'a mut self, topic: &'a str, rules: Rules) -> Checker<'a>;

    fn refresh(&self) -> Refresh;

    /// Takes the result of a [`Refresh`] of this validator.
    fn replace(&mut self, snapshot: Snapshot);
}

pub type Checker<'a> = Box<dyn FnMut(&Record<'_>) -> Result<(), Violation> + 'a>;

/// Runs as a job, and must end within seconds. Its snapshot has every schema that was registered before it began.
pub type Refresh = Box<dyn FnOnce() -> Result<Snapshot, String> + Send>;

pub type Snapshot = Box<dyn Any + Send>;
