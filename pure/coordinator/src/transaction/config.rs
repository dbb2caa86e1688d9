//! Transaction coordinator settings.

use types::with_defaults;

with_defaults! {
    #[derive(Clone, Debug)]
    pub struct Config {
        /// `transaction.max.timeout.ms`
        pub timeout_max_ms: i32 = 900_000,
        /// `transaction.abort.timed.out.transaction.cleanup.interval.ms`
        pub abort_interval_ms: u64 = 10_000,
        /// `transactional.id.expiration.ms`
        pub expiration_ms: i64 = 604_800_000,
        /// `transaction.remove.expired.transaction.cleanup.interval.ms`
        pub expiration_interval_ms: u64 = 3_600_000,
        /// How far the wall clock may be ahead. Everything expires that much later.
        pub clock_uncertainty_ms: u64 = 0,
        /// The level of the feature `transaction.version`.
        pub version: i16 = 2,
    }
}
