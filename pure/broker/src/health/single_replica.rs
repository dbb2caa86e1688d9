//! Names the topics that have one replica, perhaps only because that was the default when they were created.

use crate::context::Context;
use crate::interface::metrics::HealthIssue;
use metadata::default_replication::{factor, unreplicated};

const NAMED_MAX: usize = 10;

pub(super) fn single_replica(context: &Context) -> Option<HealthIssue> {
    let (image, settings) = (&*context.image, &context.settings.values);
    let mut names = unreplicated(image, settings).map(|topic| topic.name.as_str());
    let named = Vec::from_iter(names.by_ref().take(NAMED_MAX));
    (!named.is_empty()).then(|| {
        let more = match names.count() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        let text = format!(
            "topics with one replica, which one lost disk would lose: {}{more}. To replicate them all, run `vltava topic \
             set-replication-factor --unreplicated {}`",
            named.join(", "),
            factor(image, settings)
        );
        HealthIssue::note("single_replica", text)
    })
}
