//! An established group reads the records that a new partition received before the group noticed it.

use super::PATIENCE;
use super::checks::{Checks, Promise};
use super::internal_topics;
use super::readers::{Readers, Role, group};
use crate::drills::network::Network;
use crate::drills::network::clients::CLIENTS;
use crate::drills::{Outcome, ensure};

pub fn run(network: &Network, checks: &Checks) -> Outcome {
    let machine = network.machine(1);
    let node = machine.serve("vltava serve")?;
    machine.run("vltava topic create orders")?;
    Readers::establish(machine, "orders")?;
    machine.run("vltava topic alter orders --partitions 2")?;
    machine.run("seq -f added-%g 100 | vltava produce orders --partition 1")?;

    let lag = network.wait("the lag", PATIENCE / 6, || {
        CLIENTS.into_iter().try_for_each(|client| {
            let described = machine.json(&format!("vltava group describe {}", group("orders", client)))?;
            ensure(described["lag"] == 100, format!("{client} has a lag of {}", described["lag"]))
        })
    });
    checks.add(Promise::Groups, "the lag of an added partition", lag);

    let mut readers = Readers::start(machine, "orders", Role::Consume)?;
    readers.reach_end(1)?;
    readers.check(checks, Promise::Groups, "an added partition", "added-", 100);
    readers.stop()?;

    internal_topics::check(machine, checks)?;
    machine.stop(node)
}
