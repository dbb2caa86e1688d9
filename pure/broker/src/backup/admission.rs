//! Refuses a node that has no bucket, or another one than its cluster. As a leader it would ignore the uploaded records.
//!
//! A node's bucket is another one if it lacks the backups that the active controller writes. If a node was missed in a
//! move to another bucket, the operator stops the cluster again, copies the old bucket's new objects, and corrects the
//! URL.

use super::BACKUP_ENABLE;
use crate::context::Context;
use crate::interface::Output;
use metadata::remote_storage::URL;

/// For a starting node without a bucket. One that runs while the others get theirs only warns.
pub(super) fn check_missing_url(context: &mut Context) {
    let image = &context.image;
    let advice = if image.owns_tiered_topics() || context.awaits_confirmation() {
        "some records are only there".to_owned()
    } else if context.settings.get(setting!(BACKUP_ENABLE)) {
        format!("to stop using the bucket, set {BACKUP_ENABLE}=false")
    } else {
        return;
    };
    if image.has_used_bucket() && image.allows_remote_storage() {
        let reason = format!("{URL} is not set, but this cluster has a bucket. Set it as on the other nodes; {advice}");
        context.out.push(Output::Fatal { reason });
    }
}

/// For a node that has not found the cluster's backups. It exits only if the controller has no such problem.
pub(super) fn refuse_other_bucket(context: &mut Context, reason: String) {
    let image = &context.image;
    if image.has_current_backup() && image.failing_backup_node().is_none() && !context.is_bucket_read_only() {
        let reason = format!("{reason}. The active controller has written a newer backup to its own URL");
        context.out.push(Output::Fatal { reason });
    }
}
