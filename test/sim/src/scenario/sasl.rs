//! Adds Kerberos clients to the ordinary workload, whose invariants must hold while some of them are refused.

use super::{HEAL_MS, Sim};
use crate::actors::sasl_client::Script::{
    self, DuplicateEntries, Incomplete, InvalidTicket, OversizedRequest, OversizedTicket, Valid,
};
use crate::actors::sasl_client::{SaslClient, State};
use std::cell::Cell;
use std::rc::Rc;

const SCRIPTS: [Script; 10] =
    [Valid, InvalidTicket, Valid, OversizedTicket, Valid, Incomplete, Valid, OversizedRequest, Valid, DuplicateEntries];

pub struct Clients(Vec<(String, Rc<Cell<State>>)>);

impl Clients {
    /// Schedules clients for the time of the faults.
    pub fn start(world: &mut Sim) -> Clients {
        let mut clients = Clients(Vec::new());
        for _ in 0..3 {
            let delay_ms = world.rng.below(2000);
            clients.add_round(world, delay_ms);
        }
        clients
    }

    /// Runs a round without faults, in which exactly the valid clients must be served.
    pub fn finish(mut self, world: &mut Sim) {
        let (first, deadline) = (self.0.len(), world.now().at.plus_ms(HEAL_MS));
        self.add_round(world, 0);
        while let Some((user, _)) = self.0.iter().find(|(_, state)| matches!(state.get(), State::New | State::Open)) {
            assert!(world.now().at < deadline, "{user} was neither served nor disconnected within {HEAL_MS} ms");
            world.run(world.now().at.plus_ms(100));
        }
        for ((user, state), script) in self.0[first..].iter().zip(SCRIPTS) {
            assert_eq!(state.get() == State::Served, script == Valid, "{user} ({script:?}) is {state:?}");
            let is_validated = world.processes[0].program.kerberos.has_validated(user);
            assert_eq!(is_validated, !matches!(script, InvalidTicket | OversizedTicket), "the ticket of {script:?}");
        }
    }

    /// The clients of a round start close together, so that their validations overlap.
    fn add_round(&mut self, world: &mut Sim, delay_ms: u64) {
        for script in SCRIPTS {
            let (user, kerberos) = (format!("user-{}", self.0.len()), world.processes[0].program.kerberos.clone());
            let start = world.now().at.plus_ms(delay_ms + world.rng.below(50));
            let client = SaslClient::new(user.clone(), script, kerberos, start, world.rng.next_u64());
            self.0.push((user, client.state.clone()));
            world.add_actor(Box::new(client));
        }
    }
}
