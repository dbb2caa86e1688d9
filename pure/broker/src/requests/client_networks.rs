//! Locates client addresses by `vltava.rack.networks`.

use crate::context::Context;
use crate::interface::rack_traffic::Locality;
use metadata::acl::Cidr;
use metadata::{Image, racks};
use std::net::IpAddr;
use std::sync::{Arc, Weak};

#[derive(Default)]
pub(super) struct ClientNetworks {
    /// Settings change only with the image.
    parsed_for: Weak<Image>,
    ranges: Vec<(Cidr, Locality)>,
}

impl ClientNetworks {
    pub fn locate(&mut self, context: &Context, address: IpAddr) -> Option<Locality> {
        if !std::ptr::eq(self.parsed_for.as_ptr(), Arc::as_ptr(&context.image)) {
            let own = context.node.rack.as_ref()?;
            let networks =
                context.settings.get(setting!(racks::NETWORKS)).iter().filter_map(|it| racks::parse_network(it));
            self.ranges = networks.map(|(range, rack)| (range, Locality::between(own, rack))).collect();
            self.parsed_for = Arc::downgrade(&context.image);
        }
        // A dual-stack listener reports IPv4 clients with mapped addresses.
        let address = address.to_canonical();
        self.ranges.iter().find(|(range, _)| range.contains(address)).map(|(_, locality)| *locality)
    }
}
