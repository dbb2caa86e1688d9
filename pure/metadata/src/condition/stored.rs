//! Stores demotions and maintenance as dynamic configs of the broker id -2, for the reasons given in `cluster_state`.
//!
//! They have their own id, so that a change of them does not make every broker reconfigure its logs during a failover.
//!
//! | Name | Value |
//! |---|---|
//! | `vltava.degraded.NODE` | `EPOCH CAUSE QUIET_MS [DIRECTORY ...]` |
//! | `vltava.maintenance.NODE` | `HOLDER INCARNATION UNTIL_MS` |

use super::{Cause, Demotion, Maintenance};
use crate::Record;
use crate::cluster_state::broker_config_record;
use crate::config::ResourceKind;
use imbl::OrdMap;
use types::{NodeId, Timestamp, Uuid};

const BROKER_ID: &str = "-2";
const DEGRADED: &str = "vltava.degraded.";
const MAINTENANCE: &str = "vltava.maintenance.";

/// The parsed values, which the image keeps because every ISR check reads them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Conditions {
    pub demotions: OrdMap<NodeId, Demotion>,
    pub maintenance: OrdMap<NodeId, Maintenance>,
}

impl Conditions {
    /// Applies a config of the broker id -2, and returns the node that it is about. An unreadable value counts as absent.
    pub fn apply(&mut self, name: &str, value: Option<&str>) -> Option<NodeId> {
        let node = |prefix| name.strip_prefix(prefix)?.parse().ok().map(NodeId);
        if let Some(node) = node(DEGRADED) {
            self.demotions = self.demotions.alter(|_| value.and_then(parse_demotion), node);
            return Some(node);
        }
        let node = node(MAINTENANCE)?;
        self.maintenance = self.maintenance.alter(|_| value.and_then(parse_maintenance), node);
        Some(node)
    }
}

/// Whether the configs of this resource hold the conditions.
pub(crate) fn is_stored_in(kind: ResourceKind, name: &str) -> bool {
    kind == ResourceKind::Broker && name == BROKER_ID
}

pub(crate) fn demotion_record(node: NodeId, demotion: Option<&Demotion>) -> Record {
    broker_config_record(BROKER_ID, &format!("{DEGRADED}{node}"), demotion.map(format_demotion))
}

pub(crate) fn maintenance_record(node: NodeId, maintenance: Option<&Maintenance>) -> Record {
    broker_config_record(BROKER_ID, &format!("{MAINTENANCE}{node}"), maintenance.map(format_maintenance))
}

fn format_demotion(Demotion { epoch, cause, directories, quiet_ms }: &Demotion) -> String {
    directories.iter().fold(format!("{epoch} {} {quiet_ms}", cause.name()), |text, id| format!("{text} {id}"))
}

fn format_maintenance(Maintenance { holder, incarnation, until }: &Maintenance) -> String {
    format!("{holder} {incarnation} {}", until.0)
}

fn parse_demotion(text: &str) -> Option<Demotion> {
    let mut words = text.split(' ');
    let (epoch, name, quiet_ms) = (words.next()?.parse().ok()?, words.next()?, words.next()?.parse().ok()?);
    let cause = Cause::ALL.into_iter().find(|cause| cause.name() == name)?;
    Some(Demotion { epoch, cause, directories: words.map(Uuid::parse).collect::<Option<_>>()?, quiet_ms })
}

fn parse_maintenance(text: &str) -> Option<Maintenance> {
    let mut words = text.split(' ');
    let (holder, incarnation) = (words.next()?.parse().ok()?, Uuid::parse(words.next()?)?);
    Some(Maintenance { holder, incarnation, until: Timestamp(words.next()?.parse().ok()?) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Rng;

    #[test]
    fn values_survive_their_text_and_no_prefix_of_it_panics() {
        for seed in 0..200 {
            let rng = &mut Rng::new(seed);
            let (number, cause) = (rng.next_u64().cast_signed(), Cause::ALL[usize::try_from(seed % 6).unwrap()]);
            let directories = (0..rng.below(3)).map(|_| Uuid::random(rng)).collect();
            let demotion = Demotion { epoch: number, cause, directories, quiet_ms: rng.next_u64() };
            let maintenance = Maintenance { holder: number, incarnation: Uuid::random(rng), until: Timestamp(!number) };
            let texts = [format_demotion(&demotion), format_maintenance(&maintenance)];
            assert_eq!((parse_demotion(&texts[0]), parse_maintenance(&texts[1])), (Some(demotion), Some(maintenance)));
            assert_eq!((parse_demotion(&texts[1]), parse_maintenance(&texts[0])), (None, None));
            for cut in texts.iter().flat_map(|text| (0..text.len()).map(|end| &text[..end])) {
                assert!(parse_demotion(cut).is_none_or(|it| texts[0].starts_with(&format_demotion(&it))), "{cut}");
                assert!(parse_maintenance(cut).is_none_or(|it| it.holder == number), "{cut}");
            }
        }
    }
}
