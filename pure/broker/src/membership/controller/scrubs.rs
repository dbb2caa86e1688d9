//! Schedules the scrubs of the quorum's files.

use crate::context::Context;
use crate::interface::Level;
use crate::interface::job::{Job, JobFor};
use crate::interface::repair::RepairJob;
use crate::membership::Membership;
use crate::membership::controller::ControllerHost;

/// The files are small, and the cluster cannot start with damaged ones on a majority of its voters.
const INTERVAL_MS_MAX: u64 = 600_000;

impl ControllerHost {
    pub(super) fn scrub_if_due(&mut self, context: &mut Context) {
        let interval_ms = || context.settings.unsigned(setting!("vltava.log.scrub.interval.ms")).min(INTERVAL_MS_MAX);
        let is_due =
            self.scrubbed_at.is_some_and(|at| context.now.at.ms_since(at.max(context.opened_at)) >= interval_ms());
        if is_due
            && context.settings.unsigned(setting!("vltava.log.scrub.bytes.per.second")) > 0
            && let Some(quorum) = self.store.quorum()
        {
            let step = quorum.start_scrub();
            self.scrub(context, step);
        }
    }

    fn scrub(&mut self, context: &mut Context, step: Option<quorum::Scrub>) {
        self.scrubbed_at = step.is_none().then_some(context.now.at);
        if let Some(step) = step.filter(|_| !context.stopping) {
            context.start_job(JobFor::MetadataLog, Job::Repair(Box::new(RepairJob::ScrubMetadata(step))));
        }
    }
}

impl Membership {
    pub(crate) fn metadata_scrubbed(&mut self, context: &mut Context, scrubbed: quorum::Scrubbed) {
        let Some(controller_host) = &mut self.controller_host else { return };
        match controller_host.store.quorum().map_or(Ok(None), |quorum| quorum.continue_scrub(scrubbed)) {
            Ok(next) => controller_host.scrub(context, next),
            Err(finding) => {
                controller_host.scrub(context, None);
                context.metrics.repairs.findings += 1;
                context.log(Level::Warn, format!("{finding}; replacing it with a new snapshot"));
                self.drive_quorum(context);
            }
        }
    }
}
