//! Fails if an active setting has no case.

use super::{
    consumer_groups, coordinators, pairs, quorum, remote_storage, replication, requests, share_groups,
    share_partitions, storage, streams_groups,
};
use metadata::config::{ResourceKind, Status, definitions};

/// Prefixes of the security settings. `shell/server/tests/suite/tls/effects/mod.rs` has their cases and the same check.
const SECURITY: &str = "ssl. sasl. delegation.token. max.connection connection. connections. vltava.ssl. vltava.sasl. \
    vltava.security. authorizer.class.name super.users allow.everyone.if.no.acl.found security.inter.broker.protocol";

macro_rules! source {
    ($path:literal) => {
        include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../", $path))
    };
}

/// Settings that need sockets, files or other servers, with the tests that use them.
const ELSEWHERE: &[(&str, &str)] = &[
    (
        source!("shell/cli/tests/commands/quorum/settings.rs"),
        "broker.id node.id listeners log.dir log.dirs metadata.log.dir process.roles controller.listener.names \
         controller.quorum.voters controller.quorum.bootstrap.servers vltava.http.listen vltava.log.format \
         vltava.log.dirty.bytes.max",
    ),
    (
        source!("shell/cli/tests/commands/security/console/guards.rs"),
        "vltava.console.allow.insecure vltava.console.hosts vltava.console.mode",
    ),
    (source!("shell/cli/tests/commands/mirror_host.rs"), "vltava.mirror.sources.dir"),
    (source!("shell/cli/tests/commands/security/console/host_acls.rs"), "vltava.console.proxies"),
    (
        source!("shell/cli/tests/commands/security/console/sign_in.rs"),
        "vltava.console.listener.name vltava.console.session.ms",
    ),
    (
        source!("shell/cli/tests/commands/security/schema_registry/port.rs"),
        "vltava.schema.registry.listen vltava.schema.registry.connections.max vltava.schema.registry.idle.ms",
    ),
    (
        source!("shell/cli/tests/commands/security/schema_registry/authentication.rs"),
        "vltava.schema.registry.allow.insecure vltava.schema.registry.listener.name",
    ),
    (
        source!("shell/cli/tests/commands/security/schema_registry/storage.rs"),
        "vltava.schema.registry.compatibility vltava.schema.registry.topic",
    ),
    (source!("shell/cli/tests/commands/kafka/cases/features.txt"), "vltava.initial.features"),
    (source!("test/deploy/deployments/apache.yaml"), "vltava.cluster.id"),
    (source!("test/sim/src/cluster/mod.rs"), "vltava.initial.scram.users"),
    (
        source!("pure/broker/tests/suite/repair/scrubbing.rs"),
        "vltava.log.scrub.bytes.per.second vltava.log.scrub.interval.ms",
    ),
    (
        source!("pure/broker/tests/suite/balancer.rs"),
        "vltava.balancing.bytes.per.second vltava.balancing.disk.percent.max vltava.balancing.interval.ms vltava.balancing.mode \
         vltava.balancing.tolerance.bytes vltava.decommissioned.brokers vltava.healing.delay.ms vltava.healing.mode",
    ),
    (
        source!("pure/broker/tests/suite/conditions/demotion.rs"),
        "vltava.demotion.enable vltava.demotion.quiet.ms vltava.demotion.timeout.ms",
    ),
    (source!("pure/broker/tests/suite/conditions/maintenance.rs"), "vltava.maintenance.wait.ms"),
    (source!("shell/cli/tests/commands/quorum/racks.rs"), "vltava.leader.rack vltava.rack.networks"),
    (source!("shell/cli/tests/commands/cluster/cordons.rs"), "cordoned.log.dirs"),
    (source!("pure/broker/tests/suite/listeners.rs"), "advertised.listeners inter.broker.listener.name"),
    (source!("pure/broker/tests/suite/authentication/mod.rs"), "vltava.audit.events vltava.audit.log"),
    (
        source!("shell/server/src/network/listener/tests.rs"),
        "socket.listen.backlog.size socket.receive.buffer.bytes socket.send.buffer.bytes",
    ),
    (source!("shell/server/tests/suite/hostile.rs"), "queued.max.request.bytes socket.request.max.bytes"),
    (source!("shell/server/tests/suite/hostile.rs"), "vltava.memory.bytes vltava.shards"),
    (source!("shell/server/tests/suite/tls/enforcement.rs"), "config.providers"),
    (source!("shell/server/tests/suite/tls/mod.rs"), "vltava.http.password"),
    (source!("test/conform/tests/foreign/security_setup.rs"), "listener.security.protocol.map"),
    (source!("test/conform/tests/foreign/zookeeper_secure.rs"), "vltava.zookeeper.sasl.jaas.config"),
];

/// The connection settings with which `test/conform/tests/foreign/tiered.rs` reaches MinIO, without their prefix.
const MINIO: &str = source!("test/conform/src/minio.rs");

fn is_covered_elsewhere(name: &str) -> bool {
    SECURITY.split(' ').any(|prefix| name.starts_with(prefix))
        || ELSEWHERE.iter().any(|(source, names)| names.split(' ').any(|known| known == name) && source.contains(name))
        || name.strip_prefix("vltava.remote.storage.").is_some_and(|rest| MINIO.contains(&format!("{rest}=")))
        // Set only by `cluster move-metadata`, which the drill `zookeeper-move` runs.
        || name == metadata::config::METADATA_HOME
}

#[test]
fn every_active_setting_has_a_case() {
    let cases = [
        consumer_groups::cases(),
        share_groups::cases(),
        share_partitions::cases(),
        streams_groups::cases(),
        coordinators::cases(),
        quorum::cases(),
        remote_storage::cases(),
        replication::cases(),
        requests::cases(),
        storage::cases(),
    ];
    let covered: Vec<&str> = cases.iter().flatten().flat_map(|case| pairs(case.settings)).map(|pair| pair.0).collect();
    let kinds = [ResourceKind::Broker, ResourceKind::Topic, ResourceKind::Group, ResourceKind::ClientMetrics];
    let active =
        kinds.into_iter().flat_map(definitions).filter(|known| known.status == Status::Active && !known.internal);
    let mut missing: Vec<&str> = active.map(|known| known.name).collect();
    missing.retain(|name| !covered.contains(name) && !is_covered_elsewhere(name));
    assert!(missing.is_empty(), "no case shows the effect of {missing:?}");
}
