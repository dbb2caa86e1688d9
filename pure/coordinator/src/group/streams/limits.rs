//! Limits of a streams group. Kafka has none of these, but fails once a heartbeat's records exceed one batch.
//!
//! Too many members get `GROUP_MAX_SIZE_REACHED`, and a member that is too large `INVALID_REQUEST`. A topology or a
//! number of tasks beyond its limit gets `STREAMS_INVALID_TOPOLOGY`. Further standby replicas are not assigned.
//!
//! As in Kafka 4.4, source topic patterns and topology updates get `INVALID_REQUEST`.

/// Members of one group, whatever `group.streams.max.size` says.
pub const MEMBERS_MAX: usize = 5_000;
/// A member's client id, instance id, process id, rack, endpoint and tags together.
pub const MEMBER_BYTES_MAX: usize = 32 << 10;
/// The encoded topology, including the configurations of its internal topics.
pub const TOPOLOGY_BYTES_MAX: usize = 512 << 10;
pub const SUBTOPOLOGIES_MAX: usize = 1_000;
pub const SUBTOPOLOGY_ID_BYTES_MAX: usize = 64;
/// Topic names in one topology, counting repeats.
pub const TOPOLOGY_TOPICS_MAX: usize = 10_000;
/// Active tasks of one group.
pub const TASKS_MAX: usize = 20_000;
/// Standby replicas of one task, whatever `group.streams.max.standby.replicas` says.
pub const STANDBY_REPLICAS_MAX: usize = 8;
/// Task offsets and end offsets that are kept for all members together.
pub const GROUP_TASK_OFFSETS_MAX: usize = 10 * TASKS_MAX;
