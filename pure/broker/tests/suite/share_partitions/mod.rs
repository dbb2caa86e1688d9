//! ShareFetch and ShareAcknowledge against whole brokers.

mod dead_letters;
mod defaults;
mod delay;
mod delivery;
pub mod queue;
mod sessions;
