//! Keeps the znodes in Kafka's layout up to date for external tools. Updates are asynchronous and batched, and
//! unchanged znodes are only read.

use crate::interface::Output;
use crate::mirror_queue::MirrorChange;
use crate::operation::Response;
use crate::purpose::Purpose;
use crate::state::ZooKeeperLog;

/// The maximum number of queued updates. Beyond it, external tools see an older state.
const WAITING_MAX: usize = 1_000_000;

impl ZooKeeperLog {
    /// Queues updates of Kafka's znodes, if this node is the controller.
    pub fn show(&mut self, updates: Vec<MirrorChange>) {
        let Some(writer) = &mut self.writer else { return };
        if writer.mirror.waiting.len() + updates.len() > WAITING_MAX {
            let text = "too many updates are waiting for ZooKeeper; the znodes that Kafka tools read are out of date";
            return self.outputs.push(Output::Note(text.to_owned()));
        }
        let is_busy = !writer.mirror.is_done();
        writer.mirror.waiting.extend(updates);
        if !is_busy {
            self.mirror_next();
        }
    }

    fn mirror_next(&mut self) {
        let Some(writer) = &mut self.writer else { return };
        let reads = writer.mirror.next_reads();
        if reads.is_empty() && !writer.mirror.changes.is_empty() {
            return self.send(Purpose::MirrorWrite);
        }
        reads.into_iter().for_each(|purpose| self.send(purpose));
    }

    /// Whether all of this node's changes are written and mirrored.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        self.writer.as_ref().is_none_or(|writer| writer.is_idle() && writer.mirror.is_done())
    }

    /// The znodes in Kafka's layout that this controller could not update, with the reasons.
    pub fn unmirrored(&self) -> impl Iterator<Item = (&String, &String)> {
        self.writer.iter().flat_map(|writer| &writer.mirror.skipped)
    }

    pub(crate) fn mirror_denied(&mut self, purpose: &Purpose, reason: String) {
        let Some(writer) = &mut self.writer else { return };
        writer.mirror.denied(purpose, reason);
        if writer.mirror.reading.is_empty() {
            self.mirror_next();
        }
    }

    /// Handles a mirroring response. The error is the index of the rejected change; the epoch check has index 0.
    pub(crate) fn mirrored(&mut self, purpose: &Purpose, response: Result<Response, usize>) {
        let Some(writer) = &mut self.writer else { return };
        let mirror = &mut writer.mirror;
        match (purpose, response) {
            (Purpose::MirrorRead(path), Ok(Response::Node(node))) => mirror.compare(path, node.as_ref()),
            (Purpose::MirrorList(path), Ok(Response::Names(names))) => mirror.sweep(path, names),
            (_, response) => mirror.complete_changes(response.err().map(|at| at - 1)),
        }
        if mirror.reading.is_empty() {
            self.mirror_next();
        }
    }
}
