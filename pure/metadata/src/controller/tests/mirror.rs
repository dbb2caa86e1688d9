//! Mirror links: their settings, their topics' phases and their ACLs.

use super::*;
use crate::acl::Acl;
use crate::mirror::{Action, Change, Patterns, Source, SourceTopic, Spec};
use types::Timestamp;

fn spec() -> Spec {
    Spec { cluster_id: "other".to_owned(), ..Spec::new(Source::File("msk".to_owned())) }
}

fn sync(names: &[&str], partitions: i32) -> Action {
    let configs =
        [("retention.ms", "5"), ("min.insync.replicas", "2")].map(|(name, value)| (name.into(), value.into()));
    let topic = |name: &&str| SourceTopic {
        name: (*name).into(),
        id: Uuid::ZERO,
        partitions,
        replication_factor: 3,
        configs: configs.clone().into(),
        adopts: false,
    };
    Action::SyncTopics { topics: names.iter().map(topic).collect(), now: Timestamp(1) }
}

impl Cluster {
    fn linked(brokers: i32, spec: Spec) -> Cluster {
        let mut cluster = Cluster::new(&Vec::from_iter((1..=brokers).map(|id| broker(id, None))), &[]);
        assert_eq!(cluster.mirror(None, Action::Create(spec)), "");
        cluster
    }

    /// The error, or the topics that failed and the phases afterwards.
    fn mirror(&mut self, epoch: Option<i64>, action: Action) -> String {
        match self.decide(Command::AlterMirror(Box::new(Change {
            link: "l".into(),
            epoch,
            action,
            validate_only: false,
        }))) {
            Reply::AlterMirror(Ok(altered)) => {
                let phases = self.committed.link_topics("l").map(|(name, it)| format!("{name} {}", it.phase.name()));
                Vec::from_iter(altered.failures.iter().map(|(name, _)| format!("{name} failed")).chain(phases))
                    .join(", ")
            }
            other => other.into_refused().unwrap().code.to_string(),
        }
    }
}

#[test]
fn topics_pass_through_the_phases_and_never_return_once_the_copy_has_ended() {
    let mut cluster = Cluster::linked(1, Spec { copies_schemas: true, ..spec() });
    cluster.create(vec![topic("own", 1, 1)]);
    let only_a = || Action::Alter(Spec { topics: Patterns::new(["a"]).unwrap(), ..spec() });
    for (action, expected) in [
        (sync(&["a", "own", "_schemas"], 1), "own failed, _schemas failed, a mirroring"),
        (Action::Promote(vec![]), "a finishing"),
        (sync(&["b"], 1), "a finishing, b finishing"),
        (Action::Pause, "a mirroring, b mirroring"),
        (Action::Promote(vec![]), "INVALID_REQUEST"),
        (Action::Resume, "a mirroring, b mirroring"),
        (only_a(), "INVALID_REQUEST"),
        (Action::Promote(vec!["own".into()]), "UNKNOWN_TOPIC_OR_PARTITION"),
        (Action::Promote(vec!["a".into()]), "a finishing, b mirroring"),
        (Action::Advance(vec!["a".into()]), "a promoting, b mirroring"),
        (Action::Refuse("late".to_owned()), "a promoting, b mirroring"),
        (Action::Failover(vec![]), "a promoting, b failing-over"),
        (Action::Remove, "INVALID_REQUEST"),
        (Action::Advance(vec!["a".into(), "b".into()]), "a promoted, b failed-over"),
        (sync(&["a"], 2), "a failed, a promoted, b failed-over"),
        (only_a(), "INVALID_REQUEST"),
        (Action::Remove, ""),
    ] {
        assert_eq!(cluster.mirror(None, action.clone()), expected, "{action:?}");
    }
    assert_eq!((cluster.committed.topic_count(), cluster.committed.registry_topic_replacements()), (3, 1));
    assert_eq!(cluster.committed.overrides(&Resource::new(ResourceKind::Broker, "-3")), None);
}

#[test]
fn a_decision_from_an_earlier_promotion_is_fenced() {
    let mut cluster = Cluster::linked(1, spec());
    cluster.mirror(None, sync(&["a"], 1));
    cluster.mirror(None, Action::Promote(vec![]));
    let epoch = cluster.committed.link("l").unwrap().epoch;
    assert_eq!(cluster.mirror(Some(epoch), Action::Refuse("two\nlines".to_owned())), "a mirroring");
    assert_eq!(cluster.committed.link("l").unwrap().refusal, "two lines");
    cluster.mirror(None, Action::Promote(vec![]));
    assert_eq!(cluster.mirror(Some(epoch), Action::Advance(vec!["a".into()])), "INVALID_UPDATE_VERSION");
    assert!(cluster.committed.fences_link_epoch(epoch));
}

#[test]
fn a_mirror_is_as_durable_as_its_source_if_there_are_enough_brokers() {
    for (brokers, replicas, minimum) in [(1, 1, None), (2, 2, None), (4, 3, Some("2"))] {
        let mut cluster = Cluster::linked(brokers, spec());
        cluster.mirror(None, sync(&["a"], 1));
        cluster.mirror(None, sync(&["a"], 2));
        assert_eq!(cluster.committed.topic_by_name("a").unwrap().partitions[1].replicas.len(), replicas);
        let configs = cluster.committed.overrides(&Resource::topic("a")).unwrap();
        assert_eq!(configs.get("min.insync.replicas").map(Text::as_str), minimum);
    }
}

#[test]
fn access_that_the_source_revokes_is_revoked_here() {
    let acl = |user: &str| Acl {
        resource_type: 2,
        resource_name: "a".into(),
        pattern_type: 3,
        principal: format!("User:{user}").into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
        ..Acl::default()
    };
    let mut cluster = Cluster::linked(1, spec());
    cluster.decide(Command::CreateAcls { acls: vec![acl("local"), acl("both")] });
    cluster.mirror(None, Action::SyncAcls(vec![acl("both"), acl("copied")]));
    assert_eq!(cluster.committed.rules().len(), 3);
    cluster.mirror(None, Action::SyncAcls(Vec::new()));
    assert_eq!(Vec::from_iter(cluster.committed.rules().iter().map(|it| it.principal.as_str())), ["User:local"]);
}

#[test]
fn settings_that_parse_are_stored_unchanged() {
    let configs = [("retention.ms".into(), "-1".into())].into();
    let text = Spec { bytes_per_second_max: Some(9), start_time: Some(Timestamp(3)), configs, ..spec() }.to_string();
    let (mut rng, mut parsed) = (Rng::new(1), 0);
    for _ in 0..2_000 {
        let mut below = |bound: usize| usize::try_from(rng.below(bound as u64)).unwrap();
        let mut changed = text.clone();
        changed.insert(below(text.len()), ['\n', '\r', '=', ' ', '0', '-', '(', '|', '/', 'é'][below(10)]);
        if let Ok(spec) = Spec::parse(&changed) {
            assert_eq!(Spec::parse(&spec.to_string()), Ok(spec), "{changed:?}");
            parsed += 1;
        }
    }
    assert!(parsed > 100);
    for source in ["source.file=../x", "source.address=u:p@h:1", "source.file=x\nregistry.url=http://h"] {
        assert!(Spec::parse(source).is_err(), "{source}");
    }
}

#[test]
fn only_the_link_recreates_a_deleted_mirror() {
    let mut cluster = Cluster::linked(1, spec());
    cluster.mirror(None, sync(&["a"], 1));
    cluster.decide(Command::DeleteTopics { topics: vec![TopicName { name: Some("a".into()), id: Uuid::ZERO }] });
    assert!(cluster.create(vec![topic("a", 1, 1)]).contains("is reserved"));
    assert_eq!(cluster.mirror(None, sync(&["a"], 1)), "a mirroring");
    assert!(cluster.committed.read_only_mirror(cluster.committed.topic_by_name("a").unwrap().id).is_some());
}

#[test]
fn a_failback_does_not_replace_a_protected_topic() {
    let mut cluster = Cluster::linked(1, Spec { is_reverse: true, ..spec() });
    cluster.create(vec![topic("a", 1, 1)]);
    let protect = |value| set(crate::deletion_protection::TOPIC_SETTING, value);
    assert_eq!(cluster.alter(Resource::topic("a"), protect("true")), "ok");
    let Action::SyncTopics { mut topics, now } = sync(&["a"], 1) else { unreachable!() };
    topics[0].adopts = true;
    assert_eq!(cluster.mirror(None, Action::AdoptDiverged { topics, since: now }), "a mirroring");
    let topic = cluster.committed.topic_by_name("a").unwrap().id;
    assert_eq!(cluster.mirror(None, Action::Recreate { topic, now }), ErrorCode::TOPIC_DELETION_DISABLED.to_string());
    assert_eq!(cluster.alter(Resource::topic("a"), protect("false")), "ok");
    assert_eq!(cluster.mirror(None, Action::Recreate { topic, now }), "a mirroring");
}
