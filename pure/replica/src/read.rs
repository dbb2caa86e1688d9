//! Serves fetches: finds the file ranges that a consumer or follower may read, without reading record data.

use crate::role::Role;
use crate::{Failure, Replica, ReplicaView};
use log::{Arrival, FileRange, Loaded, Range};
use record::Header;
use std::ops::ControlFlow;
use types::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Now, Offset, ProducerId};

/// The upper bound of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Up to the high watermark: `read_uncommitted`.
    #[default]
    HighWatermark,
    /// Up to the last stable offset: `read_committed`.
    Committed,
    /// Everything: followers, and coordinators that load their partition.
    LogEnd,
}

/// A follower that fetches. Its fetch acknowledges everything below the offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetcher {
    pub id: NodeId,
    /// Its broker epoch; -1 if it was not sent.
    pub broker_epoch: BrokerEpoch,
    pub log_start_offset: Offset,
    /// The follower's high watermark, if it was sent.
    pub high_watermark: Option<Offset>,
    /// Its disk is full, so the leader should not wait for it.
    pub is_full: bool,
    /// Its fetch session, if that reads only the partitions that have changed. See `Replica::note_sessions`.
    pub session: Option<i32>,
    /// It runs Apache Kafka.
    pub is_kafka: bool,
}

types::with_defaults! {
    /// The parameters of a read.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Read {
        pub offset: Offset = Offset::ZERO,
        pub max_bytes: u32 = u32::MAX,
        /// Return the first batch even if it exceeds `max_bytes`.
        pub min_one_batch: bool = true,
        pub isolation: Isolation = Isolation::HighWatermark,
        /// The leader epoch that the reader knows; -1 skips the check.
        pub current_leader_epoch: LeaderEpoch = LeaderEpoch::NONE,
        /// The epoch of the reader's last record; -1 if it was not sent.
        pub last_fetched_epoch: LeaderEpoch = LeaderEpoch::NONE,
        /// Only the leader may serve it. A consumer that sent its rack may fetch from a follower (KIP-392).
        pub leader_only: bool = true,
        /// The fetching follower; `None` for a consumer.
        pub fetcher: Option<Fetcher> = None,
        /// Return the replicas, so that a preferred read replica can be selected.
        pub wants_replicas: bool = false,
        /// The reader copies the log, and needs the arrivals of the records.
        pub wants_arrivals: bool = false,
    }
}

/// The result of a read: file ranges and a consistent snapshot of the partition's offsets.
#[derive(Clone, Debug)]
pub struct Slice {
    pub pieces: Vec<FileRange>,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    pub log_end_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// The aborted transactions among the records, with `Isolation::Committed`. The list and the records come from the
    /// same state of the log.
    pub aborted: Vec<(ProducerId, Offset)>,
    /// The epoch and offset at which the reader's log diverges. If set, there are no pieces.
    pub diverging: Option<(LeaderEpoch, Offset)>,
    /// All replicas, the leader first, if they were requested and this is the leader.
    pub replicas: Vec<ReplicaView>,
    /// There are no pieces because their download has not finished.
    pub is_pending: bool,
    /// The log's purged offset, for a follower that is below it, or has caught up and may have lost its own.
    pub purged_offset: Option<Offset>,
    /// Those of the records, if they were requested.
    pub arrivals: Box<[Arrival]>,
}

impl Slice {
    /// Bytes of all pieces.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.pieces.iter().map(|piece| u64::from(piece.length)).sum()
    }

    /// The size to compare with a fetch's minimum bytes. Includes bytes that only a later read returns.
    #[must_use]
    pub fn ready_length(&self) -> u64 {
        self.pieces.iter().map(|piece| u64::from(piece.ready_length)).sum()
    }

    /// Whether waiting is useless: later appends would not change the result, or the reader must truncate first.
    #[must_use]
    pub fn is_final(&self) -> bool {
        self.diverging.is_some() || self.is_pending || self.pieces.iter().any(|piece| piece.is_sealed)
    }

    /// Whether all pieces can be sent without blocking on the disk.
    #[must_use]
    pub fn is_cached(&self) -> bool {
        self.pieces.iter().all(|piece| piece.cached)
    }
}

impl Replica {
    pub fn read(&mut self, now: Now, request: &Read) -> Result<Slice, Failure> {
        self.check_epoch(request.current_leader_epoch)?;
        self.check_reader(request)?;
        let diverging = self.divergence(request)?;
        if let Some(fetcher) = &request.fetcher
            && diverging.is_none()
            && self
                .log
                .as_ref()
                .is_ok_and(|log| (log.local_start_offset()..=log.end_offset()).contains(&request.offset))
        {
            self.acknowledge(now.at, fetcher, request.offset);
        }
        let replicas = if request.wants_replicas { self.replicas_view(now.at) } else { Vec::new() };
        let mut slice = Slice { diverging, replicas, ..self.empty_slice()? };
        let Slice { high_watermark, last_stable_offset, .. } = slice;
        let log = self.online()?;
        if request.fetcher.is_some() {
            // Followers checkpoint it at the same time as the leader.
            slice.log_start_offset = log.start_offset();
        }
        if slice.diverging.is_some() {
            return Ok(slice);
        }
        if request.fetcher.is_some() && log.is_remote(request.offset) {
            return Err(self.failure(log::Error::Remote { asked: request.offset }));
        }
        let purged = log.purged_offset();
        let is_wanted =
            request.fetcher.is_some() && purged > Offset::ZERO && !(purged..log.end_offset()).contains(&request.offset);
        slice.purged_offset = is_wanted.then_some(purged);
        let upper = match request.isolation {
            Isolation::HighWatermark => high_watermark,
            Isolation::Committed => last_stable_offset,
            Isolation::LogEnd => log.end_offset(),
        };
        let range =
            Range { from: request.offset, upper, max_bytes: request.max_bytes, min_one_batch: request.min_one_batch };
        log.touch(now.at);
        let checked = if request.fetcher.is_some() { log.check_first_batch(now.at, request.offset) } else { Ok(()) };
        let read = checked.and_then(|()| log.read(&range)).and_then(|piece| match piece {
            Some(piece) if request.isolation == Isolation::Committed => {
                slice.aborted = log.aborted_in(request.offset, &piece)?;
                Ok(Some(piece))
            }
            Some(piece) if request.fetcher.is_some() => {
                log.check_epoch_changes(request.offset, &piece).map(|()| Some(piece))
            }
            other => Ok(other),
        });
        if request.wants_arrivals && matches!(read, Ok(Some(_))) {
            slice.arrivals = log.arrivals_from(request.offset).into();
        }
        match read {
            Ok(piece) => slice.pieces.extend(piece),
            Err(error) => {
                let is_beyond = request.offset > slice.log_end_offset;
                let is_deleted = request.offset < self.leader_start_offset && !is_beyond;
                let failure = self.failure(error);
                // Only the leader knows that an offset does not exist. OFFSET_OUT_OF_RANGE would reset the consumer's
                // position, although a follower may just be catching up after a power loss, or be ahead with retention.
                let code = match &mut self.role {
                    Role::Follower(_) if failure.code == ErrorCode::OFFSET_OUT_OF_RANGE && !is_deleted => {
                        ErrorCode::OFFSET_NOT_AVAILABLE
                    }
                    // Only consumers need the check: a follower learns of a new leader in other ways.
                    Role::Leader(leading) if is_beyond && request.fetcher.is_none() => {
                        if leading.is_log_end_authoritative(now.at) {
                            failure.code
                        } else {
                            ErrorCode::NOT_LEADER_OR_FOLLOWER
                        }
                    }
                    Role::Follower(_) | Role::Leader(_) => failure.code,
                };
                return Err(Failure { code, ..failure });
            }
        }
        Ok(slice)
    }

    /// The current offsets, without records.
    pub fn empty_slice(&mut self) -> Result<Slice, Failure> {
        let (high_watermark, last_stable_offset, leader_epoch) =
            (self.high_watermark, self.last_stable_offset(), self.leader_epoch);
        let log = self.online()?;
        Ok(Slice {
            pieces: Vec::new(),
            high_watermark,
            last_stable_offset,
            log_start_offset: log.durable_start_offset(),
            log_end_offset: log.end_offset(),
            leader_epoch,
            aborted: Vec::new(),
            diverging: None,
            replicas: Vec::new(),
            is_pending: false,
            purged_offset: None,
            arrivals: Box::default(),
        })
    }

    /// See [`log::Log::visit_headers`]. The base offset of the first batch is verified too. Damage takes the replica offline.
    pub fn visit_headers(
        &mut self,
        from: Offset,
        piece: &FileRange,
        visit: &mut dyn FnMut(u64, &Header) -> ControlFlow<()>,
    ) -> Result<(), Failure> {
        self.check_base_offset(from, piece)?;
        let visited = self.online()?.visit_headers(from, piece, visit);
        visited.map_err(|error| self.failure(error))
    }

    /// What may be sent of a loaded range. Damage takes the replica offline, even if intact batches before it are returned.
    pub fn accept_loaded(&mut self, loaded: Loaded) -> Result<FileRange, Failure> {
        let checked = self.online()?.check_loaded(&loaded);
        let piece = loaded.into_piece(checked.as_ref().copied());
        let failure = checked.err().map(|error| self.failure(error));
        piece.ok_or_else(|| failure.unwrap_or_else(|| Failure::new(ErrorCode::KAFKA_STORAGE_ERROR, String::new())))
    }

    /// See [`log::Log::check_base_offset`].
    pub fn check_base_offset(&mut self, from: Offset, piece: &FileRange) -> Result<(), Failure> {
        let checked = self.online()?.check_base_offset(from, piece);
        checked.map_err(|error| self.failure(error))
    }

    /// Whether a leadership check with the controller is pending, because a consumer fetched beyond the log end.
    pub fn is_checking_leadership(&self) -> bool {
        matches!(&self.role, Role::Leader(leading) if leading.leadership_check == crate::leader::LeadershipCheck::Open)
    }

    /// The records from `from` on, regardless of role, for a future replica in another log directory.
    pub fn read_own(&mut self, from: Offset, max_bytes: u32) -> Result<Option<FileRange>, Failure> {
        let log = self.online()?;
        let range = Range { from, upper: log.end_offset(), max_bytes, min_one_batch: true };
        let read = log.check_length(from).and_then(|()| log.check_stored_batch(from)).and_then(|()| log.read(&range));
        let read = read.and_then(|piece| piece.map(|it| log.check_epoch_changes(from, &it).map(|()| it)).transpose());
        read.map_err(|error| self.failure(error))
    }

    /// Checks that this replica may serve the reader.
    fn check_reader(&mut self, request: &Read) -> Result<(), Failure> {
        self.online()?;
        if matches!(self.role, Role::Follower(_))
            && !request.leader_only
            && request.fetcher.is_none()
            && request.isolation != Isolation::LogEnd
        {
            return Ok(());
        }
        let (_, leading) = self.leading()?;
        let Some(fetcher) = &request.fetcher else { return Ok(()) };
        match leading.follower(fetcher.id) {
            // The follower may have received the new assignment before this leader.
            None => {
                let message = format!("node {} is not a known replica of the partition", fetcher.id);
                Err(Failure::new(ErrorCode::UNKNOWN_LEADER_EPOCH, message))
            }
            Some(known) if fetcher.broker_epoch != BrokerEpoch::NONE && fetcher.broker_epoch < known.broker_epoch => {
                let message = format!("node {} sent a fetch with a stale broker epoch", fetcher.id);
                Err(Failure::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, message))
            }
            Some(_) => Ok(()),
        }
    }

    /// Where the reader's log diverges from this one: the largest epoch up to the reader's, and its end offset here.
    fn divergence(&mut self, request: &Read) -> Result<Option<(LeaderEpoch, Offset)>, Failure> {
        let requested = request.last_fetched_epoch;
        if requested == LeaderEpoch::NONE {
            return Ok(None);
        }
        // If all of a follower's epochs are deleted here, their end offsets are unknown, so it may lack some of their
        // records and have divergent ones.
        let current_epoch = self.leader_epoch;
        let log = self.online()?;
        // After a power loss, the epochs of remote records may be unknown.
        let start = Some(log.start_offset()).filter(|start| log.epoch_at(*start).is_some());
        let start = start.unwrap_or(log.local_start_offset());
        // If the log is empty, the next record will have the current epoch.
        let nothing_left = log.latest_epoch().is_none() && start == log.end_offset();
        let first = if nothing_left { Some(current_epoch) } else { log.epoch_at(start) };
        let is_deleted = start > Offset::ZERO && first.is_some_and(|first| requested < first);
        // Kafka resets its log only if that ends below the leader's start, and would otherwise repeat the fetch for ever.
        if is_deleted && request.fetcher.is_some_and(|fetcher| !fetcher.is_kafka || request.offset < start) {
            types::mark!("follower-epoch-deleted-with-all-records", nothing_left);
            types::mark!("follower-epoch-deleted", !nothing_left);
            let message = format!("the follower's last fetched epoch {requested} ended before the log start offset");
            return Err(Failure::new(ErrorCode::OFFSET_OUT_OF_RANGE, message));
        }
        let (epoch, end) = self.epoch_end(requested)?.ok_or_else(|| {
            let message = format!("the last fetched epoch {requested} is unknown to this replica");
            Failure::new(ErrorCode::OFFSET_OUT_OF_RANGE, message)
        })?;
        if epoch == requested && end >= request.offset {
            return Ok(None);
        }
        // The offsets that compaction removed here may have belonged to the requested epoch. A reader that has them has
        // not diverged, as far as they were committed; and consumers see only committed records.
        let committed =
            request.fetcher.as_ref().map_or(Offset(i64::MAX), |fetcher| fetcher.high_watermark.unwrap_or(Offset::NONE));
        let uncertain_from = end.min(Offset(committed.0 - 1));
        let kept =
            if committed > Offset::ZERO { self.next_batch(uncertain_from)?.min(committed) } else { uncertain_from };
        Ok(if kept > uncertain_from {
            (kept < request.offset).then_some((requested, kept))
        } else {
            Some((epoch, end))
        })
    }

    /// The first offset at or after `offset` that a batch covers, or the log end offset.
    pub fn next_batch(&mut self, offset: Offset) -> Result<Offset, Failure> {
        let found = self.online()?.next_batch(offset);
        found.map_err(|error| self.failure(error))
    }
}
