//! One intact copy is enough: elections compare logs, and replicas repair each other.

mod added_replicas;
mod bucket;
mod cluster;
mod compacted;
mod derived_state;
mod elections;
mod foreign_files;
mod matrix;
mod metadata_log;
mod older_copies;
mod only_replica;
mod only_voter;
mod reads;
mod scrubbing;
mod stale_replicas;
mod start_offsets;
mod unmounted;
