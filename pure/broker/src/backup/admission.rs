//! Refuses a node that has no bucket, or another one than its cluster. As a leader it would ignore the uploaded records.

use super::BACKUP_ENABLE;
use crate::context::Context;
use crate::interface::{Level, Output};
use metadata::remote_storage::URL;
use types::Instant;

/// Allows for the ticks and the upload of the controller's next backup.
const BACKUP_MARGIN_MS: u64 = 10_000;

/// The bucket lacks the active controller's first backup. Either it is an older copy, or that object is lost. The controller's
/// second backup, which follows after one interval, tells them apart.
#[derive(Clone, Copy)]
pub(super) struct AwaitedBackup {
    offset: i64,
    deadline: Instant,
}

/// Handles a check that began at `checked_at`, and has found no backup from `offset` on.
pub(super) fn await_backup(
    context: &mut Context,
    storage: &remote::Storage,
    awaited: &mut Option<AwaitedBackup>,
    (offset, checked_at, reason): (i64, Instant, String),
) {
    match awaited.filter(|it| it.offset == offset) {
        _ if !expects_backups(context) => *awaited = None,
        Some(it) if checked_at >= it.deadline => refuse_other_bucket(context, reason),
        Some(_) => {}
        None => {
            let wait_ms =
                context.remote_tuning().backup_interval_ms().saturating_mul(2).saturating_add(BACKUP_MARGIN_MS);
            *awaited = Some(AwaitedBackup { offset, deadline: context.now.at.plus_ms(wait_ms) });
            storage.await_backup(offset);
            context.log(
                Level::Warn,
                format!("{reason}. This node stops using it, and exits unless the next backup arrives there"),
            );
        }
    }
}

/// For a starting node without a bucket. One that runs while the others get theirs only warns.
pub(super) fn check_missing_url(context: &mut Context) {
    let image = &context.image;
    let advice = if image.owns_tiered_topics() || context.awaits_confirmation() {
        "some records are only there".to_owned()
    } else if context.settings.values.boolean(BACKUP_ENABLE) {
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
    if expects_backups(context) {
        let reason = format!("{reason}. The active controller has written a newer backup to its own URL");
        context.out.push(Output::Fatal { reason });
    }
}

fn expects_backups(context: &Context) -> bool {
    let image = &context.image;
    image.has_current_backup() && image.failing_backup_node().is_none() && !context.is_bucket_read_only()
}
