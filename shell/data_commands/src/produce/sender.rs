//! Sends parsed lines and tracks their acknowledgements, so that a failed run can report the line to resume from.

use super::encode::RecordEncoder;
use super::input::{Input, Normalization, Source};
use super::line::LineParser;
use indicatif::ProgressBar;
use std::collections::VecDeque;
use terminal::error::CliError;
use terminal::signal::stopped;
use vltava_client::{Bytes, DeliveryFuture, Error, Producer, Timestamp};

/// The most unacknowledged records before sending waits for the oldest.
const IN_FLIGHT_MAX: usize = 100_000;

/// Why sending stopped early.
pub enum Failure {
    /// A line could not be parsed, or encoded with its schema.
    Line { number: u64, problem: CliError },
    /// Reading the input failed.
    Read(std::io::Error),
    /// A record was not delivered.
    Send { number: u64, error: Error },
    /// SIGINT or SIGTERM was received.
    Stopped,
}

/// A record that awaits its acknowledgement.
struct InFlight {
    sending: DeliveryFuture,
    line: u64,
    /// Its increment of the progress bar, and the size of its key and value.
    step: u64,
    bytes: u64,
}

pub struct LineSender {
    pub producer: Producer,
    pub parser: LineParser,
    pub encoder: Option<RecordEncoder>,
    pub bar: ProgressBar,
    /// Whether the progress bar counts the bytes of a file instead of records.
    pub is_sized: bool,
    /// The first line to send.
    pub from_line: u64,
    pub report: DeliveryReport,
    /// The earliest timestamp that the input specified.
    pub oldest: Option<Timestamp>,
    open: VecDeque<InFlight>,
    /// Empty lines that are held back, because they may be trailing ones.
    empty: VecDeque<(u64, u64)>,
    /// The block that is being sent, and the position in it.
    block: Bytes,
    start: usize,
}

/// Which input lines have been delivered.
#[derive(Debug, Default)]
pub struct DeliveryReport {
    /// The delivered records, and the total size of their keys and values.
    pub records: u64,
    pub bytes: u64,
    /// The next line to be read, from 1.
    pub next_line: u64,
    /// The first line that was sent but not stored, and the number of later lines that were stored.
    pub gap: Option<(u64, u64)>,
    /// The number of records whose outcome is unknown.
    pub unknown: u64,
    /// Trailing empty lines, which are not sent.
    pub skipped: u64,
}

impl DeliveryReport {
    /// The line to resume from so that no record is lost.
    pub fn resume(&self) -> u64 {
        self.gap.map_or(self.next_line, |(line, _)| line)
    }
}

impl LineSender {
    pub fn new(producer: Producer, parser: LineParser, bar: ProgressBar, is_sized: bool, from_line: u64) -> LineSender {
        let report = DeliveryReport { next_line: 1, ..DeliveryReport::default() };
        let (open, empty) = (VecDeque::new(), VecDeque::new());
        LineSender {
            producer,
            parser,
            encoder: None,
            bar,
            is_sized,
            from_line,
            report,
            oldest: None,
            open,
            empty,
            block: Bytes::new(),
            start: 0,
        }
    }

    /// Sends all records and awaits their deliveries. After a failure it stops sending, but still awaits the records in
    /// flight, so that the report is accurate.
    pub async fn run(&mut self, input: &mut Input) -> Result<(), Failure> {
        let mut stop = std::pin::pin!(stopped());
        let mut done = tokio::select! {
            done = self.read(input) => done,
            () = &mut stop => Err(Failure::Stopped),
        };
        if matches!(done, Err(Failure::Stopped))
            && let Err(failure) = self.read_rest(input).await
        {
            done = Err(failure);
        }
        if done.is_ok() {
            self.report.skipped = self.empty.len() as u64;
        }
        let mut stop = std::pin::pin!(stopped());
        let settled = tokio::select! {
            settled = self.settle() => settled,
            // A second signal stops the wait.
            () = &mut stop => Ok(()),
        };
        self.report.unknown = self.open.len() as u64;
        let held_back = if done.is_err() { self.empty.front().map(|(line, _)| *line) } else { None };
        if let Some(line) = self.open.front().map(|open| open.line).or(held_back) {
            // A resumed run must start at this line, although later ones were read.
            self.report.gap.get_or_insert((line, 0));
        }
        // The first failure is the most informative.
        match (done, settled) {
            (Ok(()) | Err(Failure::Stopped), Err(failure)) => Err(failure),
            (Ok(()), Ok(())) if self.report.unknown > 0 => Err(Failure::Stopped),
            (done, _) => done,
        }
    }

    async fn read(&mut self, input: &mut Input) -> Result<(), Failure> {
        loop {
            // Report a rejected record immediately, even while waiting for slow input.
            let block = tokio::select! {
                block = input.next() => block,
                settled = self.settle_first() => {
                    settled?;
                    continue;
                }
            };
            let Some(block) = block else { return Ok(()) };
            (self.block, self.start) = (block.map_err(Failure::Read)?, 0);
            self.send_block().await?;
        }
    }

    /// Sends what was read already and cannot be read again.
    async fn read_rest(&mut self, input: &mut Input) -> Result<(), Failure> {
        if input.source == Source::File {
            return Ok(());
        }
        self.send_block().await?;
        while let Some(block) = input.rest().await {
            (self.block, self.start) = (block.map_err(Failure::Read)?, 0);
            self.send_block().await?;
        }
        Ok(())
    }

    /// Cancellation safe: the next call resumes at the first unsent line.
    async fn send_block(&mut self) -> Result<(), Failure> {
        while self.start < self.block.len() {
            if self.open.len() > IN_FLIGHT_MAX {
                self.settle_first().await?;
            }
            let (line, next) = self.parser.cut(&self.block, self.start);
            let step = if self.is_sized { (next - self.start) as u64 } else { 1 };
            let number = self.report.next_line;
            if number < self.from_line {
                self.bar.inc(if self.is_sized { step } else { 0 });
            } else if line.trim_ascii().is_empty() && self.is_json() {
                // JSON has no empty values.
            } else if line.is_empty() && self.parser.normalization == Normalization::TextFile {
                self.empty.push_back((number, step));
            } else {
                while let Some((number, step)) = self.empty.front().copied() {
                    self.send(Bytes::new(), number, step).await?;
                    self.empty.pop_front();
                }
                self.send(line, number, step).await?;
            }
            self.report.next_line += 1;
            self.start = next;
        }
        Ok(())
    }

    fn is_json(&self) -> bool {
        self.parser.json.is_some() || self.encoder.as_ref().is_some_and(RecordEncoder::encodes_values)
    }

    async fn send(&mut self, line: Bytes, number: u64, step: u64) -> Result<(), Failure> {
        let record = match &self.encoder {
            None => self.parser.record(line).map_err(CliError::usage),
            // Boxed, to keep the future of each plain record small.
            Some(encoder) => Box::pin(encoder.record(&self.parser, line)).await,
        };
        let record = record.map_err(|problem| Failure::Line { number, problem })?;
        self.oldest = self.oldest.into_iter().chain(record.timestamp).min();
        let size = |part: &Option<Bytes>| part.as_ref().map_or(0, |bytes| bytes.len() as u64);
        let bytes = size(&record.key) + size(&record.value);
        let sending = self.producer.send(record).await.map_err(|error| Failure::Send { number, error })?;
        self.open.push_back(InFlight { sending, line: number, step, bytes });
        Ok(())
    }

    /// Awaits all records in flight, and returns the first failure.
    async fn settle(&mut self) -> Result<(), Failure> {
        self.producer.flush().await;
        let mut first = Ok(());
        while !self.open.is_empty() {
            let settled = self.settle_first().await;
            first = first.and(settled);
        }
        first
    }

    /// Awaits the oldest record in flight. Never completes if there is none.
    async fn settle_first(&mut self) -> Result<(), Failure> {
        let Some(first) = self.open.front_mut() else { return std::future::pending().await };
        let result = (&mut first.sending).await;
        let Some(InFlight { line, step, bytes, .. }) = self.open.pop_front() else { return Ok(()) };
        if let Err(error) = result {
            self.report.gap.get_or_insert((line, 0));
            return Err(Failure::Send { number: line, error });
        }
        if let Some((_, behind)) = &mut self.report.gap {
            *behind += 1;
        }
        self.report.records += 1;
        self.report.bytes += bytes;
        self.bar.inc(step);
        Ok(())
    }
}

impl Failure {
    /// Whether the broker may have appended the record all the same.
    pub fn is_ambiguous(&self) -> bool {
        let Failure::Send { error, .. } = self else { return false };
        matches!(error, Error::TimedOut { .. } | Error::Disconnected { .. })
            || matches!(error, Error::Refused(refused) if refused.is_retriable())
    }

    /// The error to show to the user.
    pub fn problem(self, doing: impl FnOnce(Error) -> CliError, next_line: u64) -> CliError {
        let at = |number: u64, problem: CliError| problem.map_message(|why| format!("line {number}: {why}"));
        match self {
            Failure::Line { number, problem } => at(number, problem),
            Failure::Read(error) if error.kind() == std::io::ErrorKind::InvalidData => {
                CliError::usage(format!("line {next_line}: {error}"))
            }
            Failure::Read(error) => CliError::failed(format!("line {next_line}: {error}")),
            Failure::Send { number, error } => at(number, doing(error)),
            Failure::Stopped => CliError::failed("interrupted before all records were acknowledged"),
        }
    }
}
