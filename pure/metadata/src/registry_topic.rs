//! Counts how often the schema registry's topic was deleted or undeleted. The topic is the only record of the ids that were
//! issued, so the registry needs this count to know that it may have forgotten some.

use crate::config::Settings;
use crate::{Image, Record, cluster_state};

const REPLACEMENTS: &str = "vltava.schema.registry.replacements";

impl Image {
    #[must_use]
    pub fn registry_topic_replacements(&self) -> i64 {
        cluster_state::get_long(self, REPLACEMENTS).unwrap_or(0)
    }
}

pub(crate) fn is_named(settings: &Settings, topic: &str) -> bool {
    settings.get(setting!("vltava.schema.registry.topic")).is_some_and(|own| own.as_str() == topic)
}

pub(crate) fn replacement_record(image: &Image) -> Record {
    cluster_state::long_record(REPLACEMENTS, Some(image.registry_topic_replacements().saturating_add(1)))
}
