//! Well-formed requests with arbitrary content, to compare how the brokers validate them.

use crate::random::Dice;
use crate::side::Side;
use types::Text;
use wire::{
    ApiVersionsRequest, DescribeClusterRequest, DescribeLogDirsRequest, DescribeQuorumRequest,
    ListConfigResourcesRequest,
};

pub fn run(side: &mut Side, dice: &mut Dice) {
    for _ in 0..dice.count(1, 4) {
        match dice.range(0, 4) {
            0 => {
                let request = ApiVersionsRequest {
                    client_software_name: Text::from(dice.pick(&["compare", "", "-x", "a b"])),
                    client_software_version: Text::from("1.0"),
                    ..ApiVersionsRequest::default()
                };
                if let Some(response) = side.call_unrecorded(dice.version(0..=4), &request) {
                    side.note("versions say", response.error_code);
                }
            }
            1 => {
                let request = DescribeClusterRequest {
                    include_cluster_authorized_operations: dice.one_in(2),
                    endpoint_type: dice.pick(&[1, 1, 2, 3]),
                    include_fenced_brokers: dice.one_in(2),
                    ..DescribeClusterRequest::default()
                };
                side.call(dice.version(0..=2), &request);
            }
            2 => {
                side.call(
                    dice.version(1..=5),
                    &DescribeLogDirsRequest { topics: Some(Vec::new()), ..Default::default() },
                );
            }
            3 => {
                side.call(dice.version(0..=2), &DescribeQuorumRequest::default());
            }
            _ => {
                let resource_types = dice.pick(&[vec![16], vec![32], vec![99]]);
                let request = ListConfigResourcesRequest { resource_types, ..ListConfigResourcesRequest::default() };
                side.call(dice.version(0..=1), &request);
            }
        }
    }
}
