//! The definition of every health code. Links are relative to `docs/`.

use super::Trait::{DelaysStop, HttpOnly, Membership, Overload, Severe, Summarized, SummarizedByWorkload};
use super::{Code, Names, failure, stop_reason, warning};

/// The codes under their headings in the reference.
pub(super) const SECTIONS: &[(&str, &[Code])] = &[
    ("Nodes and the quorum", NODES),
    ("Configuration", CONFIGURATION),
    ("Partitions", PARTITIONS),
    ("Disks and memory", RESOURCES),
    ("Listeners and clients", CLIENTS),
    ("The bucket", BUCKET),
    ("Mirror links", MIRRORS),
    ("ZooKeeper", ZOOKEEPER),
    ("Other reasons not to stop a node", STOP_REASONS),
];

const NODES: &[Code] = &[
    failure("no_controller")
        .means(
            "No majority of the voters is connected, or ZooKeeper does not respond. Records still flow, but \
             topics, configs and leaders cannot change.",
        )
        .remedy(
            "Start the voters, or fix the network. If a node logs that it `runs on an older copy of its \
             directory`, start all voters. If a majority is lost for good, [recover the \
             quorum](disaster-recovery.md#recover-the-quorum-from-a-survivor).",
        )
        .names(Names::Nothing)
        .logs_recovery("the cluster has an active controller again")
        .traits(&[Membership]),
    failure("outdated_metadata")
        .means("This broker misses metadata or reaches no other node, so it sends clients to the other brokers.")
        .remedy("Check its network, and the disk of its metadata log.")
        .names(Names::Nothing)
        .logs_recovery("this broker's metadata is current again")
        .traits(&[Membership]),
    failure("fenced")
        .means(
            "The controller receives no heartbeats from this broker, or the broker has not caught up yet or had a \
             stuck shard.",
        )
        .remedy("Check the network to the controller.")
        .names(Names::Nothing)
        .logs_recovery("this broker is unfenced again")
        .traits(&[Membership]),
    failure("foreign_cluster")
        .means(
            "Nodes of another cluster expect this node in their quorum, usually because it created a cluster on \
             an empty disk. It is only a warning if the node's own cluster has other brokers.",
        )
        .remedy(
            "Copy what clients have written to the node. Then stop it, empty its directories, and start it with \
             [`--join`](scaling.md#use-one-command-for-all-nodes).",
        )
        .names(Names::Nothing)
        .traits(&[Severe]),
    failure("stuck")
        .means(
            "A shard has not responded for two seconds. After `broker.session.timeout.ms`, other brokers lead \
             this one's partitions until it recovers, unless it is the last unfenced broker.",
        )
        .remedy("Check for `slow_disk`.")
        .traits(&[HttpOnly]),
    failure("starting")
        .means("The broker is opening its logs.")
        .remedy("Wait.")
        .names(Names::Nothing)
        .traits(&[Membership, DelaysStop]),
    failure("stopping")
        .means("The broker is handing over its leaderships.")
        .remedy("Wait.")
        .names(Names::Nothing)
        .traits(&[Membership, DelaysStop]),
    warning("degraded")
        .means(
            "The named broker hangs, is slow, lacks space or has a wrong clock, so [others have taken \
             over](guarantees.md#demotion). Every node reports it.",
        )
        .remedy("Fix the cause in the message. The broker then returns by itself.")
        .names(Names::Nothing)
        .logs_recovery("no broker is degraded any more")
        .traits(&[Summarized]),
    warning("slow_replication")
        .means("This broker has waited over two seconds for the named broker or disk, which is not demoted.")
        .remedy("Check that broker. If all are named, the cluster is overloaded.")
        .names(Names::Nothing)
        .logs_recovery("replication no longer waits for a broker or a disk")
        .traits(&[Overload]),
    warning("maintenance")
        .means("The named node's stop is [reserved](restarts.md#maintenance). Its absence causes no other warning.")
        .remedy("Nothing, unless it was forgotten: then run `vltava broker maintenance end`.")
        .names(Names::Nothing)
        .traits(&[Summarized]),
    warning("brokers_away")
        .means("The controller receives no heartbeats from the listed brokers.")
        .remedy("Start them, or check the network.")
        .names(Names::Nothing)
        .logs_recovery("all other brokers are unfenced again")
        .traits(&[Summarized]),
    warning("quorum_degraded")
        .means(
            "The quorum tolerates fewer failures than it should: a voter is down, a node does not vote yet, or \
             only two of three or more brokers vote. That node and the active controller report it.",
        )
        .remedy("Follow the message. Do not stop another voter.")
        .names(Names::Nothing)
        .logs_recovery("the metadata quorum has its full fault tolerance again")
        .traits(&[Membership]),
    warning("clock_skew")
        .means(
            "The named node's clock differs from the others' by more than 5 s. [Nothing expires by that \
             clock](guarantees.md#wrong-clocks).",
        )
        .remedy("Synchronize it with NTP.")
        .names(Names::Nothing)
        .logs_recovery("the clocks of the nodes agree again")
        .traits(&[Severe]),
    warning("unfinalized_upgrade")
        .means(
            "Every registered node has run a newer release for a week, or no Kafka node has been registered for ten minutes \
             and the migration has not ended.",
        )
        .remedy("[Finalize](restarts.md#finalize) the upgrade.")
        .names(Names::Nothing),
];

const CONFIGURATION: &[Code] = &[
    failure("manifest_pending")
        .means("The broker has not yet applied the [manifest](topics.md#manifests) of `serve --apply`.")
        .remedy("Wait, or fix the cause in the message. A changed file needs a restart.")
        .traits(&[HttpOnly]),
    warning("manifest_skipped")
        .means("At its last start, the broker skipped risky or impossible changes of its manifest.")
        .remedy("Correct the manifest, or run `vltava apply`. The next restart clears the warning.")
        .traits(&[HttpOnly]),
    warning("overridden_setting")
        .means(
            "A dynamic config, or the same setting in another unit, overrides the node's own value. \
             `min.insync.replicas` becomes a dynamic config at the cluster's first start.",
        )
        .remedy("Run the command in the message, or remove the setting and restart."),
    warning("unused_setting")
        .means(
            "The configuration file has a setting that Vltava does not use, or a line that a later one replaces. \
             A line that a flag or variable replaces is only logged.",
        )
        .remedy("Remove it and restart."),
    warning("ignored_voters")
        .means("`controller.quorum.voters` lists several nodes, but the data is that of a single-node cluster.")
        .remedy("Let empty nodes join, or [start over](production.md#start-over).")
        .names(Names::Nothing)
        .logs_recovery("another node has joined this cluster")
        .traits(&[Severe]),
    warning("readable_secret")
        .means("At startup, every user of the machine could read this password or key.")
        .remedy("Restrict the file and restart. Consider [rotating the secret](security.md#rotate-secrets)."),
    warning("unauthenticated_listener")
        .means(
            "At startup, a listener or the schema registry was on an address other than loopback, and required neither \
             SASL nor a client certificate.",
        )
        .remedy("[Secure the node](security.md), or listen on `127.0.0.1`.")
        .names(Names::Nothing),
    warning("unenforced_acls")
        .means("At startup, the cluster had ACLs and this node had no authorizer.")
        .remedy("Set `authorizer.class.name`.")
        .traits(&[Severe]),
];

const PARTITIONS: &[Code] = &[
    failure("under_min_isr")
        .means("The listed partitions have too few in-sync replicas, and refuse writes with `acks=all`.")
        .remedy("Start the brokers that have their other replicas.")
        .names(Names::Partitions)
        .logs_recovery("no partition led by this broker is below min.insync.replicas any more")
        .traits(&[Summarized]),
    failure("offline_replicas")
        .means(
            "A replica is damaged or missing, or has committed records that its leader lacks. The broker logs \
             which.",
        )
        .remedy(
            "With `damaged_replicas`, wait for the repair. Otherwise see [Disks](disks.md). Keep the replica, \
             because it may be the only complete copy.",
        )
        .names(Names::Partitions),
    warning("leaderless")
        .means("No eligible replica of these partitions is running, so they cannot be written or read.")
        .remedy("Start the brokers that have their replicas.")
        .names(Names::Partitions)
        .logs_recovery("all partitions have leaders again")
        .traits(&[Summarized]),
    warning("election_waiting")
        .means("An election could lose records that the named replicas may have.")
        .remedy("[Start their brokers, or accept the loss](disks.md#recover-a-partition-without-a-leader).")
        .names(Names::Topics)
        .logs_recovery("no election waits for a replica any more")
        .traits(&[Severe]),
    warning("damaged_replicas")
        .means("These replicas are being repaired from the others, or have unreadable records and no other copy.")
        .remedy(
            "[Start the other replicas' brokers](disks.md#repair-a-damaged-replica), or [recover the only \
             replica](disks.md#recover-an-only-replica).",
        )
        .names(Names::Topics)
        .logs_recovery("no replica on this broker is damaged any more")
        .traits(&[Severe, DelaysStop]),
    warning("under_replicated")
        .means("A replica of these partitions is out of sync, and is not being added.")
        .remedy("Wait if its broker has just started. Otherwise check that broker's log.")
        .names(Names::Partitions)
        .logs_recovery("no partition led by this broker is under-replicated any more")
        .traits(&[Summarized]),
    warning("catching_up")
        .means("These replicas on this broker are not in sync yet.")
        .remedy("Wait if the broker has just started. Otherwise check its log.")
        .names(Names::Partitions)
        .traits(&[Summarized]),
    warning("moves_blocked")
        .means("Healing or a decommission cannot continue. The active controller reports it.")
        .remedy("[`vltava cluster plan`](scaling.md#see-what-moves) gives the reason.")
        .names(Names::Partitions)
        .logs_recovery("healing and decommissioning are no longer blocked")
        .traits(&[Severe]),
    warning("healing_advised")
        .means(
            "Lost replicas are not rebuilt, because `vltava.healing.mode` is `advise`. The active controller \
             reports it.",
        )
        .remedy("Start the lost broker, or set the mode to `on`.")
        .names(Names::Partitions)
        .logs_recovery("no replica waits for healing any more"),
    warning("shared_racks")
        .means(
            "Partitions have two replicas in one rack, although another rack has room. Topics with \
             `vltava.balancing.enable=false` do not count. The active controller reports it.",
        )
        .remedy(
            "Wait for [healing](scaling.md#healing) if a rack was down, or [spread the \
             topics](scaling.md#spread-existing-topics).",
        )
        .names(Names::Partitions)
        .logs_recovery("no partition could span more racks any more"),
    warning("single_replica")
        .means(
            "These topics have one replica since Kafka or an earlier release created them, or since their growth was cancelled, so one lost disk loses their \
             records. The active controller reports it.",
        )
        .remedy(
            "Run `vltava topic set-replication-factor --unreplicated 3`. To keep one replica, set `min.insync.replicas=1` \
             on the topic.",
        )
        .names(Names::Topics)
        .logs_recovery("no older topic has a single replica any more"),
    warning("stray_replicas")
        .means("These replicas were deleted or reassigned while the broker was down, and still use disk space.")
        .remedy("[Delete their directories](disks.md#stray-replicas), unless you need them.")
        .names(Names::Topics),
    warning("retention_paused")
        .means(
            "`vltava.log.retention.paused` is set, usually since a [restore](disaster-recovery.md), so nothing \
             expires or is compacted.",
        )
        .remedy("Remove the setting once the restored records are safe.")
        .names(Names::Nothing)
        .logs_recovery("retention and compaction have resumed")
        .traits(&[SummarizedByWorkload]),
    warning("internal_topics_blocked")
        .means("Too few brokers have registered to create an internal topic, so groups or transactions cannot start.")
        .remedy("Start as many brokers as there are voters.")
        .names(Names::Topics)
        .logs_recovery("the internal topics can be created now"),
    warning("deleted_internal_topics")
        .means("An internal topic, or that of the schema registry, was deleted in the last day while this node ran.")
        .remedy("Reset the groups' offsets, or restore the schemas.")
        .names(Names::Nothing),
];

const RESOURCES: &[Code] = &[
    failure("failed_directory")
        .means(
            "A log directory has failed, or was removed or unmounted, which is noticed within two seconds. Other \
             brokers lead its partitions. A node exits if the directory of its metadata log vanishes.",
        )
        .remedy(
            "Replace the [first disk](disks.md#replace-a-node-or-its-first-disk) or an [additional \
             disk](disks.md#replace-an-additional-disk).",
        )
        .names(Names::Topics),
    failure("refused_writes")
        .means("The disk is full or refuses writes.")
        .remedy("[Free space](disks.md#free-a-full-disk).")
        .names(Names::Nothing),
    failure("low_space")
        .means(
            "A log directory has less than `vltava.log.free.bytes.min` left, and the listed partitions reject \
             writes. It is only a warning if other replicas can lead them all.",
        )
        .remedy("[Free space](disks.md#free-a-full-disk).")
        .names(Names::Partitions),
    warning("slow_disk")
        .means("Ten or more small disk operations in the last minute took over 200 ms, or one is hanging.")
        .remedy("Check the disk, and what else uses it.")
        .traits(&[HttpOnly]),
    warning("congested_disk")
        .means(
            "Appends to a log directory were delayed in the last ten seconds. They arrive faster than the disk \
             writes, or log files had to be closed first.",
        )
        .remedy("See [slow disks](disks.md#slow-disks), or raise `ulimit -n`.")
        .names(Names::Nothing)
        .logs_recovery("appends no longer wait for a disk")
        .traits(&[Overload]),
    warning("memory_pressure")
        .means(
            "In the last 30 s, requests waited a second for memory, or a connection was closed for it. Or the \
             process uses 90 % of its budget.",
        )
        .remedy(
            "[Find the client](troubleshooting.md#find-the-cause-of-memory-pressure), or raise \
             `vltava.memory.bytes`.",
        )
        .traits(&[Overload, HttpOnly]),
    warning("unopened_replicas")
        .means("The broker has too many replicas for its memory, and does not serve most of the empty ones.")
        .remedy("Delete topics, or raise `vltava.memory.bytes`.")
        .names(Names::Nothing)
        .logs_recovery("all replicas fit into the memory budget again")
        .traits(&[Severe]),
    warning("client_state")
        .means(
            "Producer ids, groups, transactional ids or schemas take 75 % of their memory. From 85 %, the \
             heaviest users get no new ones.",
        )
        .remedy(
            "[Fix the application](troubleshooting.md#fix-a-leak) that the warning points to, or raise \
             `vltava.memory.bytes`.",
        )
        .logs_recovery("the state of clients is below its memory limits again"),
];

const CLIENTS: &[Code] = &[
    warning("advertised_address")
        .means(
            "The broker cannot reach itself at its advertised address, or advertises `localhost` to remote \
             clients. Or another broker's listener has stopped responding.",
        )
        .remedy("Set `advertised.listeners`, or check that broker's firewall.")
        .names(Names::Nothing)
        .traits(&[HttpOnly]),
    warning("certificate")
        .means("A listener's certificate has expired, or expires within a month.")
        .remedy(
            "Replace the file at `ssl.keystore.location`. Only a certificate that is given as text needs a \
             restart.",
        )
        .traits(&[HttpOnly]),
    warning("refused_client")
        .means("This client has sent an unsupported API or version in the last ten minutes.")
        .remedy("Configure or upgrade it; see [Old clients](clients.md#old-clients).")
        .names(Names::Nothing)
        .traits(&[Severe]),
    warning("stranger")
        .means("This client still connects without TLS or authentication, which `vltava.security.optional` allows.")
        .remedy("[Give it credentials](security.md#secure-a-running-cluster).")
        .names(Names::Nothing),
    warning("open_transactions")
        .means("Hanging transactions have blocked `read_committed` consumers for ten minutes.")
        .remedy("Run `vltava transaction describe`, then `vltava transaction abort`.")
        .logs_recovery("no long-running transaction blocks read_committed consumers any more"),
    warning("expired_offsets")
        .means(
            "These groups lost their offsets in the last day, after `offsets.retention.minutes` without a commit. \
             If that is not set, memory was short.",
        )
        .remedy("[Reset their offsets](consumer.md#reset-offsets) before their consumers restart.")
        .names(Names::TopicsAndGroups),
    warning("dead_letters")
        .means(
            "A share group has been unable to write to its dead-letter topic for ten seconds. At its limit of \
             locked records, the partition stalls, or with the default topic discards the letters.",
        )
        .remedy("Fix the reason in the message; see [Dead-letter queues](queues.md#dead-letter-queues).")
        .names(Names::TopicsAndGroups)
        .logs_recovery("share groups can write their dead letters again"),
    warning("share_records_lost")
        .means(
            "In the last hour, a share group lost records: retention removed them before they were acknowledged, or \
             their dead letters had to be discarded.",
        )
        .remedy("Add workers or raise the topic's retention. The log has the offsets.")
        .names(Names::TopicsAndGroups),
    warning("share_state")
        .means(
            "A share partition has been unable to load or store its state for ten seconds, so acknowledgements \
             fail.",
        )
        .remedy("Start the brokers that have the replicas of `__share_group_state`.")
        .names(Names::TopicsAndGroups)
        .logs_recovery("share groups can load and store their state again"),
    warning("share_memory")
        .means("The share partitions of a shard have reached their memory limit, so no new records are delivered.")
        .remedy("Use fewer share groups or partitions, or add brokers.")
        .names(Names::Nothing)
        .logs_recovery("share partitions are below their memory limit again"),
];

const BUCKET: &[Code] = &[
    warning("remote_unreachable")
        .means("The bucket's manifests cannot be read. Requests are retried.")
        .remedy("Fix the cause in the message.")
        .names(Names::Topics)
        .logs_recovery("the manifests in the bucket can be read again"),
    warning("remote_upload_failing")
        .means("Uploads fail and are retried, so local disks grow.")
        .remedy("Fix the cause in the message.")
        .names(Names::Topics)
        .logs_recovery("uploads to the bucket no longer fail")
        .traits(&[Severe, DelaysStop]),
    warning("remote_download_failing")
        .means("Downloads fail and are retried, so reads of tiered records wait.")
        .remedy("Fix the cause in the message.")
        .names(Names::Topics)
        .logs_recovery("downloads from the bucket no longer fail"),
    warning("remote_deletion_failing")
        .means("Objects cannot be deleted. Requests are retried.")
        .remedy("Fix the cause in the message.")
        .names(Names::Topics),
    warning("remote_backup_failing")
        .means("The metadata is not backed up. Requests are retried.")
        .remedy("Fix the cause in the message.")
        .names(Names::Topics)
        .logs_recovery("metadata backups no longer fail"),
    warning("remote_upload_lag")
        .means("Records are overdue by another upload interval, or 30 s.")
        .remedy("Check for failures, the rate limit and the bandwidth.")
        .names(Names::Topics)
        .logs_recovery("uploads to the bucket have caught up")
        .traits(&[DelaysStop]),
    warning("remote_open_transaction")
        .means(
            "A transaction has been open for longer than both the upload interval and 10 s. It holds back \
             uploads, and the restore point of the whole cluster.",
        )
        .remedy("Let it end, or run `vltava transaction abort`.")
        .names(Names::Topics)
        .logs_recovery("no open transaction holds the restore point back any more"),
    warning("remote_object_damaged")
        .means(
            "An object is missing or corrupt. If no disk has its records, consumers stop there with \
             `UNKNOWN_SERVER_ERROR`.",
        )
        .remedy("[Repair the bucket](tiered-storage.md#repair-the-bucket).")
        .names(Names::Topics)
        .traits(&[Severe]),
    warning("remote_object_unverified")
        .means("A local segment is kept, because its object is damaged or cannot be read.")
        .remedy(
            "[Repair the bucket](tiered-storage.md#repair-the-bucket). If only a follower has the records, make \
             it the leader.",
        )
        .names(Names::Topics),
    warning("remote_catch_up")
        .means("A new leader is reading its records from the bucket.")
        .remedy("Wait. If the bucket is failing, fix that.")
        .names(Names::Topics)
        .logs_recovery("no elected leader waits for the bucket any more")
        .traits(&[Severe, DelaysStop]),
    warning("remote_recall_failing")
        .means("Downloaded records cannot be written to disk.")
        .remedy("Free disk space.")
        .names(Names::Topics),
    warning("remote_read_only")
        .means("The cluster uploads and deletes nothing, because it may not own the bucket.")
        .remedy("[Find the cause, and resume the uploads](tiered-storage.md#outages-and-warnings).")
        .names(Names::Topics)
        .logs_recovery("the bucket is no longer read-only"),
    warning("remote_storage_off")
        .means("The bucket is not in use yet.")
        .remedy(
            "Check that no node runs Kafka, that every node has the URL, and that \
             the active controller reaches it.",
        )
        .names(Names::Topics)
        .logs_recovery("remote storage is no longer off"),
    warning("remote_conflict")
        .means(
            "The bucket contradicts the leader's log or has lost the partition's objects, or another cluster has \
             claimed the partition. Nothing of it is uploaded or deleted.",
        )
        .remedy(
            "[Resolve the conflict](tiered-storage.md#outages-and-warnings). If the warning stays after you have \
             returned to the right disks, delete the partition's `.conflict` object.",
        )
        .names(Names::Topics)
        .traits(&[Severe]),
];

const MIRRORS: &[Code] = &[
    warning("mirror_stopped")
        .means(
            "The source has diverged, recreated the topic or deleted records before they were copied, or it has \
             an old message format. Or a failback is unfinished. The partition's leader reports it.",
        )
        .remedy(
            "Follow the message, and see `vltava mirror describe LINK --partitions`. The copied records stay \
             readable.",
        )
        .traits(&[SummarizedByWorkload]),
    warning("mirror_failing")
        .means(
            "These partitions could not be fetched or appended for 15 seconds, or they wait for schemas, or the \
             source returns none of their records. The leader keeps trying.",
        )
        .remedy("Check the source, the network, and the source's properties file on this broker.")
        .traits(&[SummarizedByWorkload]),
    warning("mirror_link")
        .means(
            "Topics, group offsets, schemas or ACLs could not be copied for ten seconds, safe points do not \
             advance, a promotion is stuck, or the source was written to after one. One broker reports it.",
        )
        .remedy("Follow the message.")
        .traits(&[SummarizedByWorkload]),
    warning("mirror_worker")
        .means(
            "This broker's mirror thread was restarted after a failure in the last five minutes, or has hung for \
             30 seconds.",
        )
        .remedy("Check the log, and report the bug. If it hangs, restart the broker.")
        .traits(&[Severe, HttpOnly]),
];

const ZOOKEEPER: &[Code] = &[
    failure("zookeeper_behind")
        .means("ZooKeeper has lost metadata.")
        .remedy("[Restore ZooKeeper](zookeeper.md#restore-zookeeper-from-a-backup).")
        .logs_recovery("ZooKeeper has the complete metadata log again"),
    failure("duplicate_node_id")
        .means("Another ZooKeeper session holds this broker's id.")
        .remedy("[Stop the other process, or correct the id](zookeeper.md#recover-from-a-duplicate-node-id).")
        .names(Names::Nothing)
        .logs_recovery("this broker is registered in ZooKeeper"),
    warning("zookeeper_mirror")
        .means("A znode in Kafka's layout could not be written. The active controller reports it.")
        .remedy("Fix the cause in the message.")
        .logs_recovery("all metadata is mirrored to ZooKeeper again"),
];

const STOP_REASONS: &[Code] = &[
    stop_reason("moving")
        .means("A partition of the node is being reassigned, or moves between its disks.")
        .remedy("Wait.")
        .names(Names::Partitions),
    stop_reason("too_few_replicas")
        .means(
            "Partitions have no more replicas than `min.insync.replicas`, so they would be unavailable however \
             long you wait.",
        )
        .remedy("Add replicas, or accept that with `--allow-downtime`.")
        .names(Names::Partitions),
    stop_reason("too_few_voters")
        .means("The quorum has fewer than three voters, so it would be unavailable however long you wait.")
        .remedy("Add voters, or accept that with `--allow-downtime`.")
        .names(Names::Nothing),
    stop_reason("down")
        .means("A node is stopped or still rejoining. Only a check of all nodes reports it.")
        .remedy("Start it, or wait."),
    stop_reason("unreachable")
        .means(
            "The node responds neither to this host nor through another broker, which needs `Alter` on the \
             cluster. A degraded node need not respond, because another broker answers for it.",
        )
        .remedy("Check the node and the network."),
    stop_reason("refused")
        .means("The controller has refused the maintenance.")
        .remedy("Follow the message.")
        .names(Names::Partitions),
    stop_reason("renewed")
        .means("The node's maintenance was extended despite the other reasons.")
        .remedy("If the node still runs, do not stop it yet.")
        .names(Names::Nothing),
];
