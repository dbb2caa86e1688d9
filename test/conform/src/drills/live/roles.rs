//! Tracks which implementation has held which role while the cluster was mixed.

use super::clients::EVENTS;
use crate::drills::cluster::Deployment;
use crate::drills::{Outcome, ensure};
use crate::mixed::Implementation;
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::NodeId;

#[derive(Default)]
pub struct Roles(BTreeMap<String, BTreeSet<Implementation>>);

impl Roles {
    /// Records the current holders.
    pub fn observe(&mut self, cluster: &mut Deployment, group_types: &[&str]) -> Outcome {
        let mut holders = cluster.wait("the leaders and coordinators", |cluster| holders(cluster, group_types))?;
        holders.push(("active controller".to_owned(), NodeId(cluster.controller()?.into())));
        for (role, node) in holders {
            let implementation = cluster.node(u16::try_from(node.0)?)?.runs();
            cluster.site.note(&format!("{role}: node {} ({implementation})", node.0));
            self.0.entry(role).or_default().insert(implementation);
        }
        Ok(())
    }

    pub fn check_all_held_by_both(&self) -> Outcome {
        let missing: Vec<_> = self.0.iter().filter(|(_, holders)| holders.len() < 2).collect();
        ensure(!self.0.is_empty() && missing.is_empty(), format!("only one implementation has been {missing:?}"))
    }
}

fn holders(cluster: &Deployment, group_types: &[&str]) -> Outcome<Vec<(String, NodeId)>> {
    cluster.query(async |client| {
        let transactions = client.transaction_coordinator("live-transactions").await?;
        let mut holders = vec![("transaction coordinator".to_owned(), transactions)];
        for kind in group_types {
            holders
                .push((format!("coordinator of the {kind} group"), client.coordinator(format!("live-{kind}")).await?));
        }
        let share_state = group_types.contains(&"share").then_some("__share_group_state");
        for topic in [EVENTS].into_iter().chain(share_state) {
            for partition in client.topic(topic).await?.partitions {
                let leader = partition.leader.ok_or("a partition has no leader")?;
                holders.push((format!("leader of {topic}-{}", partition.index.0), leader));
            }
        }
        Ok(holders)
    })
}
