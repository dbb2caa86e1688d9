//! A rolling upgrade from the previous format, beside the other faults. An old node is this build with `vltava.version.max`.

use super::{Cluster, RECOVERY_MS};
use crate::actors::Finalizer;
use crate::mix::Part;
use crate::node::Crash;
use crate::scenario::Sim;
use broker::Settings;
use broker::config::{ResourceKind, definitions};
use std::cell::Cell;
use std::rc::Rc;
use types::Text;

const FORMAT_MAX: &str = "vltava.version.max";
pub(super) const PREVIOUS: i16 = 6;
pub(super) const LATEST: i16 = 7;

impl Cluster {
    pub(super) fn upgrade_settings(&self) -> Option<(String, String)> {
        self.has(Part::Upgrade).then(|| (FORMAT_MAX.to_owned(), PREVIOUS.to_string()))
    }

    pub(super) fn upgrade_one(&mut self, world: &mut Sim) {
        // A new cluster stores its format with the first registration, which precedes any topic.
        let has_format = !self.scenario.oracle.borrow().partitions.is_empty();
        let is_up = world.processes.iter().all(|it| it.is_up());
        types::mark!("upgrade-before-first-level", self.has(Part::Upgrade) && is_up && !has_format);
        if self.has(Part::Upgrade) && self.scenario.rng.one_in(6) && is_up && has_format {
            self.upgrade_next(world);
        }
    }

    /// Returns false if every node is upgraded.
    fn upgrade_next(&mut self, world: &mut Sim) -> bool {
        let is_old = |process: &usize| {
            world.processes[*process].program.settings.shown(FORMAT_MAX) != Some(LATEST.to_string().into())
        };
        let Some(process) = (0..self.count()).find(is_old) else { return false };
        self.install(world, process, LATEST);
        true
    }

    pub(super) fn finalize_upgrade(&mut self, world: &mut Sim) {
        if !self.has(Part::Upgrade) {
            return;
        }
        let is_finalized = Rc::<Cell<bool>>::default();
        world.add_actor(Box::new(Finalizer::new(self.client_options(), LATEST, is_finalized.clone())));
        while self.upgrade_next(world) {}
        let deadline = world.now().at.plus_ms(RECOVERY_MS);
        while !is_finalized.get() {
            assert!(world.now().at < deadline, "the upgrade is not finalized after {RECOVERY_MS} ms");
            self.boot_all(world);
            world.run(world.now().at.plus_ms(200));
        }
        self.scenario.oracle.borrow_mut().views.clear();
        self.wait_until_healthy(world);
    }

    /// Restarts a node, cleanly or not, as a release of this format.
    pub(super) fn install(&mut self, world: &mut Sim, process: usize, format: i16) {
        set(world, process, FORMAT_MAX, format.to_string());
        if self.scenario.rng.one_in(2) {
            self.stop(world, process);
            world.run(world.now().at.plus_ms(500));
        }
        self.crash_one(world, process, Crash::Kill);
        world.boot_later(process, 0);
        world.run(world.now().at.plus_ms(500));
    }
}

/// Changes a static setting for the next start of a process.
pub(super) fn set(world: &mut Sim, process: usize, name: &'static str, value: String) {
    let settings = &mut world.processes[process].program.settings;
    let names = definitions(ResourceKind::Broker).map(|definition| definition.name);
    let mut given: Vec<_> =
        names.filter(|name| settings.is_set(name)).filter_map(|name| Some((name, settings.shown(name)?))).collect();
    given.push((name, Text::from(value)));
    *settings = Settings::read(given.iter().map(|(name, value)| (*name, value.as_str()))).expect("valid settings");
}
