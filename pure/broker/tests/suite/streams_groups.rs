//! Streams groups.
