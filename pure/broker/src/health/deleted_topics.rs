//! Warns after the deletion of an internal topic. Its next use creates it again, empty, so nothing else would show the loss.

use crate::context::Context;
use crate::interface::metrics::HealthIssue;
use metadata::{Delta, TopicChange, deletion_protection};
use std::collections::BTreeMap;
use types::{Instant, Text, TopicId};

const WARNING_MS: u64 = 24 * 3_600_000;

#[derive(Default)]
pub(crate) struct DeletedTopics(BTreeMap<Text, (TopicId, Instant)>);

impl DeletedTopics {
    pub fn note(&mut self, context: &Context, delta: &Delta) {
        for change in delta.topics.values() {
            if let TopicChange::Deleted(topic) = change
                && deletion_protection::is_internal(&context.settings.values, &topic.name)
            {
                self.0.insert(topic.name.clone(), (topic.id, context.now.at));
            }
        }
    }

    /// An undeleted topic has its id again.
    pub fn health_issue(&self, context: &Context) -> Option<HealthIssue> {
        let is_lost = |(id, at): &(TopicId, Instant)| {
            context.image.topic(*id).is_none() && context.now.at.ms_since(*at) < WARNING_MS
        };
        let names = Vec::from_iter(self.0.iter().filter(|(_, it)| is_lost(it)).map(|(name, _)| name.as_str()));
        (!names.is_empty()).then(|| {
            let text = format!(
                "internal topics were deleted in the last day, with the offsets, transactions or schemas in them: {}. Set \
                 {}=true to prevent that",
                names.join(", "),
                deletion_protection::BROKER_SETTING
            );
            HealthIssue::note("deleted_internal_topics", text)
        })
    }
}
