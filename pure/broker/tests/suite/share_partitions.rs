//! Share partitions.
