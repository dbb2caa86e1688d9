//! The public entry points, generic over the caller's disk. They wrap it in a `DynDisk`, so that the broker is compiled once.

mod convert;

use crate::boot::{BootError, Start};
use crate::interface::audit::AuditEvent;
use crate::interface::job::{Job, JobDone, JobTarget};
use crate::interface::security::AccessState;
use crate::interface::{ConnId, Input, Level, Opaque, Outbox};
use convert::{erase_input, erase_start, restore_output};
use log::{Disk, DynDisk, DynFile};
use metadata::acl::AclIndex;
use std::marker::PhantomData;
use std::net::IpAddr;
use std::sync::Arc;
use types::{Instant, NodeId, Now, Text};

/// The last step of a move between log directories.
pub type Swap<D> = Opaque<D, crate::interface::log_swap::Swap>;

/// A broker about to run: each shard gets `Input::Started` first.
pub struct Booted<D: Disk> {
    pub shards: Vec<Shard<D>>,
    pub node_id: NodeId,
    pub cluster_id: Text,
    /// The configured advertised addresses.
    pub advertised: Vec<(Text, u16)>,
    /// For the operator.
    pub notes: Vec<(Level, String)>,
}

/// Makes the shards of a broker without remote storage.
pub fn boot<D: Disk>(start: Start<D>) -> Result<Booted<D>, BootError> {
    boot_with_bucket(start, None)
}

/// Makes the shards of a broker. `storage` is the bucket that `vltava.remote.storage.url` names.
pub fn boot_with_bucket<D: Disk>(
    start: Start<D>,
    storage: Option<Arc<remote::Storage>>,
) -> Result<Booted<D>, BootError> {
    let memory = crate::boot::embedded_budget(&start.settings);
    boot_with_budget(start, storage, memory)
}

/// As `boot_with_bucket`, for a process whose other parts draw on the same memory budget.
pub fn boot_with_budget<D: Disk>(
    start: Start<D>,
    storage: Option<Arc<remote::Storage>>,
    memory: Arc<types::memory::Budget>,
) -> Result<Booted<D>, BootError> {
    let crate::boot::Booted { shards, node_id, cluster_id, advertised, notes } =
        crate::boot::boot(erase_start(start), storage, memory)?;
    let shards = shards.into_iter().map(|inner| Shard { inner, out: Outbox::default(), disk: PhantomData }).collect();
    Ok(Booted { shards, node_id, cluster_id, advertised, notes })
}

/// What `boot` would do with the log directories, one line each. Writes nothing.
pub fn describe_startup<D: Disk>(start: Start<D>) -> Result<Vec<String>, BootError> {
    crate::boot::describe_plan(&erase_start(start))
}

/// The connections and partitions of one thread.
pub struct Shard<D: Disk> {
    inner: crate::shard::Shard,
    /// Empty between calls; kept for its capacity.
    out: Outbox,
    disk: PhantomData<D>,
}

impl<D: Disk> Shard<D> {
    /// Call it before the first input. A shard without one rejects the records of validated topics.
    pub fn set_schema_validator(&mut self, validator: Box<dyn crate::interface::schemas::Validator>) {
        self.inner.replicas.schemas.validator = Some(validator);
    }

    /// Warnings about the node's configuration files, which the first shard lists with its health issues.
    pub fn set_configuration_warnings(&mut self, warnings: Vec<crate::interface::metrics::HealthIssue>) {
        self.inner.health.configuration.of_files = warnings;
    }

    /// Handles one input, and appends its outputs to `out` in order.
    pub fn handle(&mut self, now: Now, input: Input<D>, out: &mut Outbox<D>) {
        self.inner.handle(now, erase_input(input), &mut self.out);
        self.flush(out);
    }

    /// When `Input::Wake` is due at the latest.
    #[must_use]
    pub fn next_wake(&self) -> Option<Instant> {
        self.inner.next_wake()
    }

    /// `sasl.server.max.receive.size`, while the connection has yet to authenticate. Check it before reading a frame.
    #[must_use]
    pub fn unauthenticated_bytes_max(&self, connection: ConnId) -> Option<usize> {
        self.inner.sasl_sessions.frame_bytes_max(connection)
    }

    /// The cluster's ACLs, unless they may be outdated: the metadata is not loaded yet, the broker is fenced, or it knows no
    /// active controller. Call it on shard 0, which runs the control plane.
    #[must_use]
    pub fn current_acls(&self) -> Option<&AclIndex> {
        self.inner.membership.follows_controller().then(|| self.inner.context.image.rules())
    }

    /// Available under the same conditions as `current_acls`.
    #[must_use]
    pub fn current_access(&self, listener: &str) -> Option<AccessState> {
        let context = &self.inner.context;
        self.inner.membership.follows_controller().then(|| AccessState {
            node: context.node.id,
            image: context.image.clone(),
            node_credentials: context.node.node_credentials.clone(),
            overrides: context.settings.values.dynamic_security(Some(listener)),
        })
    }

    /// The metadata that this shard acts on. It is the same `Arc` while nothing changes.
    #[must_use]
    pub fn image(&self) -> &Arc<metadata::Image> {
        &self.inner.context.image
    }

    /// Whether that metadata is current, under the same conditions as `current_acls`.
    #[must_use]
    pub fn follows_controller(&self) -> bool {
        self.inner.membership.follows_controller()
    }

    /// The active controller, if this shard knows of one.
    #[must_use]
    pub fn controller(&self) -> Option<types::NodeId> {
        self.inner.membership.controller()
    }

    /// The time of the last input, corrected if the other nodes contradict this one's clock.
    #[must_use]
    pub fn cluster_time(&self) -> types::Timestamp {
        self.inner.context.now.wall
    }

    pub(crate) fn memory(&self) -> &Arc<types::memory::Budget> {
        &self.inner.context.node.memory
    }

    /// Whether the peer has identified itself as a node of the cluster, and is authorized to be one.
    #[must_use]
    pub fn is_from_node(&self, connection: ConnId) -> bool {
        self.inner.is_from_node(connection)
    }

    /// The start of the client id in the connection's latest request.
    #[must_use]
    pub fn client_id(&self, connection: ConnId) -> Option<&str> {
        self.inner.connections.client_id(connection)
    }

    /// Counts `new_bytes` of a request that is still arriving, so that a slow sender's usage shows. `start` is all that has arrived.
    pub fn count_incomplete_request(&mut self, connection: ConnId, start: &[u8], new_bytes: usize) {
        self.inner.count_incomplete_request(connection, start, new_bytes);
    }

    /// Whether a request quota applies to the last input, so that `spent` must be called.
    #[must_use]
    pub fn counts_time(&self) -> bool {
        self.inner.quotas.timed.is_some()
    }

    /// Charges the time since the last input to its client's request quota. `out` holds the outputs of that input.
    pub fn spent(&mut self, now: Now, out: &mut Outbox<D>) {
        let throttle = self.inner.throttler().charge_time(now, &mut self.out);
        self.flush(out);
        if let Some(throttle) = throttle {
            throttle.apply(out);
        }
    }

    /// The audit event for a connection that never reaches the shard, if authentications are audited.
    #[must_use]
    pub fn failed_handshake(&self, client: IpAddr, reason: &str) -> Option<AuditEvent> {
        self.inner.authorization.tls_event(client, Err(reason))
    }

    fn flush(&mut self, out: &mut Outbox<D>) {
        out.outputs.extend(self.out.outputs.drain(..).map(restore_output::<D>));
    }
}

impl<D: Disk> Job<D> {
    /// Does the work; waits for the disk.
    #[must_use]
    pub fn run(self) -> JobDone<D> {
        let job: Job = convert::job(self, DynDisk::new, DynFile::new);
        let done = convert::job_done(job.execute());
        // Each shard has several job threads, and none of them leases what it would keep.
        record::release_buffers();
        done
    }

    /// None if it waits for no log directory.
    #[must_use]
    pub fn target(&self) -> Option<JobTarget<'_, D>> {
        let disk: &DynDisk = match self {
            Job::Warm(ranges) | Job::Read(ranges) => return ranges.first().map(|range| JobTarget::File(&range.file)),
            Job::RemoveFolder { disk, .. } => return Some(JobTarget::Disk(disk)),
            Job::Remote(_) | Job::Backup(_) | Job::Plan(_) | Job::LoadSnapshot(_) | Job::RefreshSchemas(_) => {
                return None;
            }
            Job::Recover(recovery) => &recovery.disk,
            Job::Log(job) => job.disk(),
            Job::Compact(step) => step.compaction.disk(),
            Job::Repair(job) => job.disk()?,
            Job::Swap(swap) => &swap.to,
            Job::Checkpoint(checkpoint) => &checkpoint.disk,
            Job::Snapshot(snapshot) => snapshot.0.disk(),
        };
        Some(JobTarget::Disk(convert::disk_of(disk)))
    }
}
