//! Two operators compete for the maintenance of their nodes, and the winner restarts its node.

use super::Liveness;
use super::health::Tolerance;
use crate::cluster::node;
use wire::{AlterMaintenanceRequest, Request, Response};

/// Longer than any run, so that only a restart or a request ends it.
const LONG_MS: i64 = 3_600_000;
const SHORT_MS: i64 = 3000;
/// How long a sound cluster may take to grant a request, and then to move the node's leaderships.
const GRANT_MS: u64 = 10_000;

impl Liveness {
    pub(super) fn maintain_one(&mut self) {
        "during maintenance".clone_into(&mut self.phase);
        let first = self.choose_process();
        let process = self.compete([first, (first + 1) % self.plan.nodes]);
        self.wait_for(GRANT_MS, "the node in maintenance still leads", |this| {
            let oracle = this.cluster.scenario.oracle.borrow();
            let led = oracle.led_by.iter().filter(|(_, (_, leader))| *leader == node(process));
            led.map(|((topic, index), _)| format!("{topic}-{index}")).collect()
        });
        match self.cluster.scenario.rng.below(6) {
            0 => drop(self.call(request(process, 0))),
            1 => drop(self.call(request(process, SHORT_MS))),
            _ => self.restart_in_maintenance(process),
        }
        self.settle();
    }

    /// Requests maintenance for both processes at once, until one gets it.
    fn compete(&mut self, processes: [usize; 2]) -> usize {
        let deadline = self.world.now().at.plus_ms(GRANT_MS);
        loop {
            let replies = processes.map(|process| self.send(request(process, LONG_MS)));
            let responses = replies.map(|reply| self.receive(&reply));
            match responses.each_ref().map(is_granted) {
                [true, true] => panic!("{}: two nodes may stop at once", self.situation()),
                [true, false] => return processes[0],
                [false, true] => return processes[1],
                [false, false] => {}
            }
            assert!(self.world.now().at < deadline, "{}: no node may stop: {responses:?}", self.situation());
            self.run_for(500);
        }
    }

    fn restart_in_maintenance(&mut self, process: usize) {
        self.phase = format!("{} and a restart of node {}", self.phase, node(process));
        self.tolerance = Tolerance::Planned { restarting: Some(node(process)) };
        self.reboot(&[process]);
        let down_ms = self.cluster.scenario.rng.below(12_000);
        self.run_for(down_ms);
        self.require_writes();
        self.start(&[process]);
    }
}

fn request(process: usize, duration_ms: i64) -> Request {
    let node_id = node(process).0;
    AlterMaintenanceRequest { node_id, holder: node_id.into(), duration_ms, ..Default::default() }.into()
}

fn is_granted(response: &Response) -> bool {
    matches!(response, Response::AlterMaintenance(it) if it.error_code.is_ok() && it.reasons.is_empty())
}
