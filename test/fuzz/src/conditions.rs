//! The stored conditions of nodes: no text panics, and the image keeps whatever it cannot read.

use metadata::config::ResourceKind;
use metadata::{Image, config_record};
use types::{NodeId, Rng, Text};

const NAMES: &[&str] = &["vltava.degraded.1", "vltava.maintenance.1", "vltava.degraded.", "vltava.maintenance.ž"];
const WORDS: &[&str] = &["1", "-1", "99999999999999999999", "slow", "low-space", "AAAAAAAAAAAAAAAAAAAAAg", "", "ž"];

pub fn run(rng: &mut Rng) {
    let (mut image, broker) = (Image::default(), Text::from_static("-2"));
    let name = Text::from_static(crate::pick::<&str>(rng, NAMES));
    let value = Text::from((0..rng.below(6)).map(|_| *crate::pick(rng, WORDS)).collect::<Vec<_>>().join(" "));
    let mut set = |value| {
        image.apply_all(&[config_record(ResourceKind::Broker, &broker, &name, value)]).expect("any config applies");
        (image.snapshot().len(), image.demoted_nodes().count() + usize::from(image.maintenance(NodeId(1)).is_some()))
    };
    assert!(matches!(set(Some(&value)), (1, 0 | 1)), "{name}={value}");
    assert_eq!(set(None), (0, 0), "{name}={value}");
}
