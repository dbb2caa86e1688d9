//! Tests of the metadata quorum.

mod fixtures;
mod kafka;
mod simulation;
