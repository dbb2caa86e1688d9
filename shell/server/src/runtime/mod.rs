//! The threads of one broker, from startup to shutdown.

pub(crate) mod allocator;
mod background;
mod budget;
pub(crate) mod clock;
pub(crate) mod executor;
pub(crate) mod mailbox;
pub mod mirroring;
mod restored;
pub(crate) mod server;
pub(crate) mod shard;
mod shard_thread;
pub(crate) mod startup;
mod thread_load;
mod ticker;

/// Differs in every process and call.
pub(crate) fn random_seed() -> u64 {
    std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), std::time::Instant::now())
}
