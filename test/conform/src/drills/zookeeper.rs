//! Drills for clusters that keep their metadata in ZooKeeper.

use super::Drill;

pub const DRILLS: &[Drill] = &[];
