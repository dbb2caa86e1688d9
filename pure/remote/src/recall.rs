//! Brings the remote records of a topic that is not tiered back to the local disk, one chunk at a time.

use crate::backoff::Backoff;
use crate::context::{Context, ProblemKind};
use crate::job::Outcome;
use crate::reader::Reader;
use log::{Disk, Error, Log, Range, Recall};

/// The pause between two steps that sync a directory on the shard's thread, and while the disk is congested.
const PAUSE_MS: u64 = 5;

#[derive(Default)]
pub(crate) enum Recalling {
    #[default]
    Idle,
    Copying(Box<Recall>),
    /// A job owns the recall.
    Busy {
        is_sealing: bool,
    },
    Adopting(Box<Recall>),
    Failed(Backoff),
}

impl Recalling {
    pub fn is_idle(&self) -> bool {
        matches!(self, Recalling::Idle)
    }

    pub fn drive(
        &mut self,
        context: &mut Context<'_>,
        reader: &mut Reader,
        log: &mut Log,
        is_wanted: bool,
    ) -> Result<(), Error> {
        let is_wanted = is_wanted && log.has_remote_records();
        *self = match std::mem::take(self) {
            busy @ Recalling::Busy { .. } => busy,
            Recalling::Idle | Recalling::Failed(_) if !is_wanted => {
                context.resolve(ProblemKind::Recall);
                Recalling::Idle
            }
            Recalling::Failed(backoff) if !context.is_due(backoff.until) => Recalling::Failed(backoff),
            Recalling::Idle | Recalling::Failed(_) => {
                let recall = Box::new(log.begin_recall(context.now));
                copy(context, reader, log, recall)?
            }
            Recalling::Copying(recall) | Recalling::Adopting(recall) if !is_wanted || !log.fits(&recall) => {
                clear(context, log)
            }
            Recalling::Copying(recall) if recall.position() < log.start_offset() => clear(context, log),
            Recalling::Copying(recall) => copy(context, reader, log, recall)?,
            Recalling::Adopting(mut recall) => {
                log.adopt_segment(&mut recall).inspect_err(|error| self.fail(context, error))?;
                context.wake_at(context.now.at.plus_ms(PAUSE_MS));
                Recalling::Adopting(recall)
            }
        };
        Ok(())
    }

    pub fn job_done(&mut self, context: &mut Context<'_>, recall: Box<Recall>, result: Result<(), Error>) {
        match (result, &self) {
            (Ok(()), Recalling::Busy { is_sealing: true }) => *self = Recalling::Adopting(recall),
            (Ok(()), _) => *self = Recalling::Copying(recall),
            (Err(error), _) => self.fail(context, &error),
        }
    }

    /// The next attempt downloads everything again, so it uses the maximum backoff.
    fn fail(&mut self, context: &mut Context<'_>, error: &Error) {
        context.report(ProblemKind::Recall, error.to_string());
        let mut backoff = Backoff { attempts: u32::MAX, ..Backoff::default() };
        context.delay(&mut backoff);
        context.wake_at(backoff.until);
        *self = Recalling::Failed(backoff);
    }
}

fn copy(
    context: &mut Context<'_>,
    reader: &mut Reader,
    log: &mut Log,
    mut recall: Box<Recall>,
) -> Result<Recalling, Error> {
    let (now, from) = (context.now, recall.position());
    if log.disk().is_congested() {
        context.wake_at(now.at.plus_ms(PAUSE_MS));
        return Ok(Recalling::Copying(recall));
    }
    if log.is_remote(from) && reader.read(context, log, from).is_err() {
        return Ok(Recalling::Copying(recall));
    }
    let piece = log.read(&Range { from, upper: log.local_start_offset(), max_bytes: u32::MAX, min_one_batch: true })?;
    let is_sealing = piece.is_none();
    context.start_in_directory(move || {
        let result = match piece {
            Some(piece) => recall.append(now, &piece),
            None => recall.seal(now),
        };
        Outcome::Recalled(recall, result)
    });
    Ok(Recalling::Busy { is_sealing })
}

fn clear(context: &mut Context<'_>, log: &Log) -> Recalling {
    let (disk, directory) = (log.disk().clone(), log.recall_directory());
    context.start_in_directory(move || {
        // The next recall or log recovery removes what is left.
        let _ = disk.remove_folder(&directory);
        Outcome::Cleared
    });
    Recalling::Busy { is_sealing: false }
}
