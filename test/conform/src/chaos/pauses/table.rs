//! The measured pauses, and their Markdown table.

use super::trial::Sickness;
use crate::mixed::Implementation;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pause {
    Ended(Duration),
    /// It outlasted the observation.
    Exceeds(Duration),
}

#[derive(Clone, Copy, Debug)]
pub struct Pauses {
    /// What the prober saw.
    pub cluster: Pause,
    pub client: Pause,
}

#[derive(Debug)]
pub struct Trial {
    pub is_controller: bool,
    /// Of the partition that the sick node led.
    pub leader: Pauses,
    /// The longest of those that it followed.
    pub follower: Pauses,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Role {
    Leader,
    Follower,
    /// Also a leader and a follower; the longer pause counts.
    Controller,
}

#[derive(Default)]
pub struct Table {
    rows: BTreeMap<(Sickness, Role), BTreeMap<Implementation, Pauses>>,
}

impl Table {
    pub fn add(&mut self, system: Implementation, sickness: Sickness, trial: &Trial) {
        let mut set = |role, pauses| self.rows.entry((sickness, role)).or_default().insert(system, pauses);
        let Trial { leader, follower, .. } = *trial;
        if trial.is_controller {
            let (cluster, client) = (leader.cluster.max(follower.cluster), leader.client.max(follower.client));
            set(Role::Controller, Pauses { cluster, client });
        } else {
            set(Role::Leader, leader);
            set(Role::Follower, follower);
        }
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let systems: BTreeSet<_> = self.rows.values().flat_map(BTreeMap::keys).collect();
        write!(f, "| Fault | Sick node |")?;
        systems.iter().rev().try_for_each(|system| write!(f, " {system}: cluster | {system}: Java client |"))?;
        write!(f, "\n|---|---|{}", "---|---|".repeat(systems.len()))?;
        for ((sickness, role), results) in &self.rows {
            write!(f, "\n| {} | {role:?} |", sickness.title())?;
            for system in systems.iter().rev() {
                match results.get(system) {
                    Some(pauses) => write!(f, " {} | {} |", pauses.cluster, pauses.client)?,
                    None => write!(f, " | |")?,
                }
            }
        }
        Ok(())
    }
}

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Trial { leader, follower, .. }, also) = (self, if self.is_controller { "controller and " } else { "" });
        write!(f, "{also}leader {} (client {}), ", leader.cluster, leader.client)?;
        write!(f, "{also}follower {} (client {})", follower.cluster, follower.client)
    }
}

impl fmt::Display for Pause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Pause::Ended(pause) => write!(f, "{:.1} s", pause.as_secs_f64()),
            Pause::Exceeds(pause) => write!(f, "> {} s", pause.as_secs()),
        }
    }
}
