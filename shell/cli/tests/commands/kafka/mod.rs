//! Tests of the `kafka-*` tools. The expected output was compared with that of Kafka 4.3.1.

mod comparison;
mod deployment;
mod java;
mod script;
mod state;

use crate::check;
use crate::world::World;
use expect_test::expect;

#[test]
fn topics_and_settings() {
    let world = World::start();
    let file = world.file("records.json");
    std::fs::write(&file, r#"{"partitions":[{"topic":"rivers","partition":0,"offset":1}],"version":1}"#)
        .expect("the directory exists");
    check(
        &world,
        "kafka-topics --create --topic rivers --partitions 2 --config retention.ms=3600000
        kafka-topics.sh --create --topic rivers
        kafka-topics --create --topic rivers --if-not-exists
        kafka-topics --create --topic=a_b --replica-assignment 1,1
        kafka-topics --list
        kafka-topics --describe --topic riv.*
        kafka-topics --describe --under-replicated-partitions
        kafka-topics --alter --topic rivers --partitions 3
        kafka-topics --describe --topic nowhere
        kafka-topics --delete --topic a_b
        kafka-topics --list --describe
        kafka-topics --list --topics x
        kafka-console-producer --topic rivers --property parse.key=true --property key.separator== < a=1|a=2
        kafka-get-offsets --topic nowhere
        kafka-configs --describe --entity-type topics --entity-name rivers
        kafka-configs --alter --topic rivers --add-config cleanup.policy=[delete,compact],max.message.bytes=2000 --delete-config retention.ms
        kafka-configs --describe --topic rivers
        kafka-configs --describe --broker-defaults
        kafka-configs --alter --topic rivers
        kafka-configs --alter --broker-defaults --add-config log.retention.ms=soon
        kafka-configs --alter --user nobody --delete-config SCRAM-SHA-256
        kafka-configs --describe --entity-type users",
        expect![[r#"
            $ kafka-topics --create --topic rivers --partitions 2 --config retention.ms=3600000
            Created topic rivers.
            $ kafka-topics.sh --create --topic rivers
            vltava: Error while executing topic command : Topic 'rivers' already exists. (TOPIC_ALREADY_EXISTS); use --if-not-exists to skip existing topics
            exit 1
            $ kafka-topics --create --topic rivers --if-not-exists
            $ kafka-topics --create --topic=a_b --replica-assignment 1,1
            WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. To avoid issues it is best to use either, but not both.
            Created topic a_b.
            $ kafka-topics --list
            a_b
            rivers
            $ kafka-topics --describe --topic riv.*
            Topic: rivers	TopicId: ID	PartitionCount: 2	ReplicationFactor: 1	Configs: min.insync.replicas=1,retention.ms=3600000
            	Topic: rivers	Partition: 0	Leader: 1	Replicas: 1	Isr: 1	Elr: 	LastKnownElr:
            	Topic: rivers	Partition: 1	Leader: 1	Replicas: 1	Isr: 1	Elr: 	LastKnownElr:
            $ kafka-topics --describe --under-replicated-partitions
            $ kafka-topics --alter --topic rivers --partitions 3
            $ kafka-topics --describe --topic nowhere
            vltava: Error while executing topic command : Topic 'nowhere' does not exist as expected
            exit 4
            $ kafka-topics --delete --topic a_b
            $ kafka-topics --list --describe
            vltava: kafka-topics: specify exactly one of --create, --list, --describe, --delete, --alter
            exit 2
            $ kafka-topics --list --topics x
            vltava: kafka-topics: unknown option --topics: did you mean --topic?
            exit 2
            $ kafka-console-producer --topic rivers --property parse.key=true --property key.separator==
            $ kafka-get-offsets --topic nowhere
            vltava: no partition matches the filters
            exit 4
            $ kafka-configs --describe --entity-type topics --entity-name rivers
            Dynamic configs for topic rivers are:
              retention.ms=3600000 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:retention.ms=3600000, DEFAULT_CONFIG:log.retention.hours=168}
            $ kafka-configs --alter --topic rivers --add-config cleanup.policy=[delete,compact],max.message.bytes=2000 --delete-config retention.ms
            Completed updating config for topic rivers.
            $ kafka-configs --describe --topic rivers
            Dynamic configs for topic rivers are:
              cleanup.policy=delete,compact sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:cleanup.policy=delete,compact, DEFAULT_CONFIG:log.cleanup.policy=delete}
              max.message.bytes=2000 sensitive=false synonyms={DYNAMIC_TOPIC_CONFIG:max.message.bytes=2000, DEFAULT_CONFIG:message.max.bytes=1048588}
            $ kafka-configs --describe --broker-defaults
            Default configs for brokers in the cluster are:
            $ kafka-configs --alter --topic rivers
            vltava: kafka-configs: --alter requires --add-config or --add-config-file or --delete-config
            exit 2
            $ kafka-configs --alter --broker-defaults --add-config log.retention.ms=soon
            vltava: altering the configuration of broker `<default>`: Invalid value soon for configuration log.retention.ms: Not a number of type LONG (INVALID_REQUEST)
            exit 1
            $ kafka-configs --alter --user nobody --delete-config SCRAM-SHA-256
            vltava: removing the password of nobody: The user has no credential for this mechanism. (RESOURCE_NOT_FOUND)
            exit 1
            $ kafka-configs --describe --entity-type users
        "#]],
    );
    let counts = world.run("kafka-get-offsets --topic rivers");
    assert_eq!(counts.matches(":2\n").count() + counts.matches(":0\n").count(), 3, "{counts}");
    let lines: Vec<String> = counts.lines().skip(1).map(ToOwned::to_owned).collect();
    let place = lines.iter().find_map(|line| line.strip_suffix(":2")).expect("both have one key");
    let partition = place.rsplit(':').next().unwrap_or_default();
    std::fs::write(
        &file,
        format!(r#"{{"partitions":[{{"topic":"rivers","partition":{partition},"offset":1}}],"version":1}}"#),
    )
    .expect("the directory exists");
    let deleted = world.run(&format!("kafka-delete-records --offset-json-file {file}"));
    let wanted =
        format!("operation\nRecords delete operation completed:\npartition: rivers-{partition}\tlow_watermark: 1\n");
    assert!(deleted.ends_with(&wanted), "{deleted}");
}

#[test]
fn records_and_groups() {
    let world = World::start();
    world.run("topic create rivers --partitions 1");
    check(
        &world,
        "kafka-console-producer --topic rivers --reader-property parse.key=true --reader-property key.separator=: --producer-property acks=1 --reader-property null.marker=NULL --reader-property ignore.error=true < a:1|b:NULL|c
        produce rivers -H h=1 < last
        kafka-console-consumer --topic rivers --partition 0 --from-beginning --max-messages 2 --property print.key=true
        kafka-console-consumer --topic rivers --group g1 --from-beginning --max-messages 4 --property print.partition=true --property print.offset=true --property print.headers=true --property print.key=true --property key.separator=|
        kafka-console-consumer --topic rivers --partition 0 --offset earliest --max-messages 1 --property print.value=false --property print.offset=true
        kafka-console-consumer --topic rivers --partition 0 --timeout-ms 10
        kafka-console-consumer --topic rivers --partition 0 --property print.kye=true --max-messages 0
        kafka-console-producer --topic rivers --producer-property lingre.ms=5
        kafka-console-producer --topic creeks < first
        kafka-console-consumer --topic creeks --partition 0 --from-beginning --max-messages 1
        kafka-consumer-groups --list
        kafka-consumer-groups --list --state
        kafka-consumer-groups --describe --group g1
        kafka-consumer-groups --describe --group g1 --members
        kafka-consumer-groups --describe --group g1 --state
        kafka-consumer-groups --reset-offsets --group g1 --topic rivers --to-offset 1 --dry-run
        kafka-consumer-groups --reset-offsets --group g1 --topic rivers:0 --shift-by -1 --execute
        kafka-consumer-groups --reset-offsets --group g1 --all-topics --to-current --export --dry-run
        kafka-consumer-groups --reset-offsets --group g1 --to-latest
        kafka-consumer-groups --delete-offsets --group g1 --topic rivers
        kafka-consumer-groups --delete --group g1
        kafka-consumer-groups --describe --group g1",
        expect![[r#"
            $ kafka-console-producer --topic rivers --reader-property parse.key=true --reader-property key.separator=: --producer-property acks=1 --reader-property null.marker=NULL --reader-property ignore.error=true
            $ produce rivers -H h=1
            sent 1 record (4 B) to rivers
            $ kafka-console-consumer --topic rivers --partition 0 --from-beginning --max-messages 2 --property print.key=true
            a	1
            b	null
            Processed a total of 2 messages
            $ kafka-console-consumer --topic rivers --group g1 --from-beginning --max-messages 4 --property print.partition=true --property print.offset=true --property print.headers=true --property print.key=true --property key.separator=|
            Partition:0|Offset:0|NO_HEADERS|a|1
            Partition:0|Offset:1|NO_HEADERS|b|null
            Partition:0|Offset:2|NO_HEADERS|null|c
            Partition:0|Offset:3|h:1|null|last
            Processed a total of 4 messages
            $ kafka-console-consumer --topic rivers --partition 0 --offset earliest --max-messages 1 --property print.value=false --property print.offset=true
            Offset:0
            Processed a total of 1 messages
            $ kafka-console-consumer --topic rivers --partition 0 --timeout-ms 10
            Processed a total of 0 messages
            $ kafka-console-consumer --topic rivers --partition 0 --property print.kye=true --max-messages 0
            warning: ignoring the unknown property print.kye
            Processed a total of 0 messages
            $ kafka-console-producer --topic rivers --producer-property lingre.ms=5
            warning: ignoring the unknown property lingre.ms; did you mean linger.ms?
            $ kafka-console-producer --topic creeks
            $ kafka-console-consumer --topic creeks --partition 0 --from-beginning --max-messages 1
            first
            Processed a total of 1 messages
            $ kafka-consumer-groups --list
            g1
            $ kafka-consumer-groups --list --state
            GROUP                     STATE
            g1                        Empty
            $ kafka-consumer-groups --describe --group g1

            GROUP           TOPIC           PARTITION  CURRENT-OFFSET  LOG-END-OFFSET  LAG             CONSUMER-ID     HOST            CLIENT-ID
            g1              rivers          0          4               4               0               -               -               -

            Consumer group 'g1' has no active members.
            $ kafka-consumer-groups --describe --group g1 --members

            GROUP           CONSUMER-ID     HOST            CLIENT-ID       #PARTITIONS

            Consumer group 'g1' has no active members.
            $ kafka-consumer-groups --describe --group g1 --state

            GROUP           COORDINATOR (ID)          ASSIGNMENT-STRATEGY  STATE                #MEMBERS
            g1              BROKER  (1)      -                    Empty                0

            Consumer group 'g1' has no active members.
            $ kafka-consumer-groups --reset-offsets --group g1 --topic rivers --to-offset 1 --dry-run

            GROUP           TOPIC           PARTITION  NEW-OFFSET
            g1              rivers          0          1
            $ kafka-consumer-groups --reset-offsets --group g1 --topic rivers:0 --shift-by -1 --execute

            GROUP           TOPIC           PARTITION  NEW-OFFSET
            g1              rivers          0          3
            $ kafka-consumer-groups --reset-offsets --group g1 --all-topics --to-current --export --dry-run
            rivers,0,3

            $ kafka-consumer-groups --reset-offsets --group g1 --to-latest
            vltava: kafka-consumer-groups: --reset-offsets requires --topic or --all-topics or --from-file
            exit 2
            $ kafka-consumer-groups --delete-offsets --group g1 --topic rivers
            Request succeeded for deleting offsets from group g1.

            TOPIC           PARTITION  STATUS
            rivers          0          Successful
            $ kafka-consumer-groups --delete --group g1
            Deletion of requested consumer groups ('g1') was successful.
            $ kafka-consumer-groups --describe --group g1
            vltava: group `g1` does not exist: see `vltava group list`
            exit 4
        "#]],
    );
}

#[test]
fn moves() {
    let world = World::start();
    world.run("topic create rivers --partitions 1");
    let (topics, moves) = (world.file("topics.json"), world.file("moves.json"));
    std::fs::write(&topics, r#"{"topics":[{"topic":"rivers"}],"version":1}"#).expect("the directory exists");
    std::fs::write(&moves, r#"{"version":1,"partitions":[{"topic":"rivers","partition":0,"replicas":[1]}]}"#)
        .expect("the directory exists");
    let ran = |command: &str| {
        let output = world.feed(command, b"");
        world.plain(&(String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr)))
    };
    let plan = |directory: &str| {
        format!(
            r#"{{"version":1,"partitions":[{{"topic":"rivers","partition":0,"replicas":[1],"log_dirs":["{directory}"]}}]}}"#
        )
    };
    let (now, proposed) = (plan(world.file("").trim_end_matches('/')), plan("any"));
    assert_eq!(
        ran(&format!("kafka-reassign-partitions --generate --topics-to-move-json-file {topics} --broker-list 1")),
        format!(
            "Current partition replica assignment\n{now}\n\nProposed partition reassignment configuration\n{proposed}\n"
        )
    );
    let given = format!("--reassignment-json-file {moves}");
    assert_eq!(
        ran(&format!("kafka-reassign-partitions --execute {given}")),
        format!(
            "Current partition replica assignment\n\n{now}\n\nSave this to use as the --reassignment-json-file option during \
             rollback\nSuccessfully started partition reassignment for rivers-0\n"
        )
    );
    assert_eq!(
        ran(&format!("kafka-reassign-partitions --verify {given}")),
        "Status of partition reassignment:\nReassignment of partition rivers-0 is completed.\n\nClearing broker-level \
         throttles on broker 1\nClearing topic-level throttles on topic rivers\n"
    );
    assert_eq!(ran("kafka-reassign-partitions --list"), "No partition reassignments found.\n");
    assert!(ran(&format!("kafka-reassign-partitions --cancel {given}")).starts_with("None of the specified"));
    assert_eq!(
        ran("kafka-leader-election --election-type preferred --topic rivers --partition 0"),
        "Valid replica already elected for partitions rivers-0\n"
    );
    let dirs = ran("kafka-log-dirs --describe --topic-list rivers");
    let heads = "Querying brokers for log directories information\nReceived log directory information from brokers 1\n";
    let found: serde_json::Value =
        serde_json::from_str(dirs.strip_prefix(heads).expect("the tool's words")).expect("JSON");
    assert_eq!(found["brokers"][0]["logDirs"][0]["partitions"][0]["partition"], "rivers-0", "{found}");
}

#[test]
fn cluster_tools_and_perf_tests() {
    let world = World::start();
    world.run("topic create rivers --partitions 1");
    let script = "kafka-cluster cluster-id
        kafka-cluster.sh list-endpoints
        kafka-cluster unregister
        kafka-features describe
        kafka-features upgrade --feature nope=1
        kafka-features downgrade --feature transaction.version=1
        kafka-features upgrade --feature transaction.version=2 --dry-run
        kafka-features disable --feature transaction.version
        kafka-metadata-quorum describe --replication --human-readable
        kafka-metadata-quorum describe --status
        kafka-metadata-quorum describe
        kafka-consumer-perf-test --topic rivers
        kafka-delegation-tokens --describe
        kafka-storage format
        kafka-topic --list";
    let printed: String = script.lines().map(|line| world.run(line.trim())).collect();
    // Mask the values that differ between runs.
    let is_part = |letter: char| letter.is_ascii_alphanumeric() || "-_".contains(letter);
    let port = world.bootstrap().rsplit(':').next().expect("it has a port");
    let words = printed.split_inclusive(|letter| !is_part(letter)).map(|word| {
        let bare = word.trim_end_matches(|letter| !is_part(letter));
        let is_id = bare.len() == 22 && bare.bytes().any(|byte| byte.is_ascii_uppercase());
        if is_id { word.replace(bare, "ID") } else { word.replace(port, "PORT") }
    });
    let printed: String = words.collect();
    let epoch = regex_lite::Regex::new(r"  Epoch: [1-9]\d*").expect("the pattern is valid");
    let printed = epoch.replace_all(&printed, "  Epoch: OFFSET");
    expect![[r#"
        $ kafka-cluster cluster-id
        Cluster ID: ID
        $ kafka-cluster.sh list-endpoints
        ID         HOST      PORT       RACK       STATE      ENDPOINT_TYPE
        1          127.0.0.1 PORT      null       unfenced   broker
        $ kafka-cluster unregister
        vltava: kafka-cluster: --id is missing
        exit 2
        $ kafka-features describe
        Feature: eligible.leader.replicas.version          SupportedMinVersion: 0                SupportedMaxVersion: 1                FinalizedVersionLevel: 1                Epoch: OFFSET
        Feature: group.version                             SupportedMinVersion: 0                SupportedMaxVersion: 1                FinalizedVersionLevel: 1                Epoch: OFFSET
        Feature: kraft.version                             SupportedMinVersion: 0                SupportedMaxVersion: 1                FinalizedVersionLevel: 1                Epoch: OFFSET
        Feature: metadata.version                          SupportedMinVersion: 3.3-IV3          SupportedMaxVersion: 4.4-IV2          FinalizedVersionLevel: 4.3-IV0          Epoch: OFFSET
        Feature: share.version                             SupportedMinVersion: 0                SupportedMaxVersion: 2                FinalizedVersionLevel: 1                Epoch: OFFSET
        Feature: streams.version                           SupportedMinVersion: 0                SupportedMaxVersion: 1                FinalizedVersionLevel: 1                Epoch: OFFSET
        Feature: transaction.version                       SupportedMinVersion: 0                SupportedMaxVersion: 2                FinalizedVersionLevel: 2                Epoch: OFFSET
        Feature: vltava.version                            SupportedMinVersion: 0                SupportedMaxVersion: 7                FinalizedVersionLevel: 7                Epoch: OFFSET
        $ kafka-features upgrade --feature nope=1
        Could not upgrade nope to 1. No feature was updated. Invalid update version 1 for feature nope. Local controller does not support this feature. (ID)
        vltava: 1 out of 1 operation(s) failed.
        exit 1
        $ kafka-features downgrade --feature transaction.version=1
        transaction.version was downgraded to 1.
        $ kafka-features upgrade --feature transaction.version=2 --dry-run
        transaction.version can be upgraded to 2.
        $ kafka-features disable --feature transaction.version
        transaction.version was disabled.
        $ kafka-metadata-quorum describe --replication --human-readable
        NodeId	DirectoryId           	LogEndOffset	Lag	LastFetchTimestamp	LastCaughtUpTimestamp	Status
        1     	ID	18          	0  	0 ms ago          	0 ms ago             	Leader
        $ kafka-metadata-quorum describe --status
        ClusterId:              ID
        LeaderId:               1
        LeaderEpoch:            1
        HighWatermark:          18
        MaxFollowerLag:         0
        MaxFollowerLagTimeMs:   0
        CurrentVoters:          [{"id": 1, "directoryId": "ID", "endpoints": ["CONTROLLER://BROKER"]}]
        CurrentObservers:       []
        $ kafka-metadata-quorum describe
        vltava: kafka-metadata-quorum: describe requires --status or --replication
        exit 2
        $ kafka-consumer-perf-test --topic rivers
        vltava: kafka-consumer-perf-test: --num-records is missing
        exit 2
        $ kafka-delegation-tokens --describe
        vltava: kafka-delegation-tokens is not a built-in tool: use Kafka's own tool, or see `vltava --help`
        exit 2
        $ kafka-storage format
        vltava: kafka-storage: --config is missing
        exit 2
        $ kafka-topic --list
        vltava: kafka-topic is not a built-in tool: did you mean kafka-topics?
        exit 2
    "#]].assert_eq(&printed);
    let sent = world.run("kafka-producer-perf-test --topic rivers --num-records 2000 --record-size 100 --throughput -1 --producer-props acks=1 linger.ms=2");
    assert!(sent.contains("\n2000 records sent, ") && sent.contains(" ms 99.9th.\n"), "{sent}");
    let read = world.run("kafka-consumer-perf-test --topic rivers --num-records 2000");
    let lines: Vec<&str> = read.lines().collect();
    assert!(lines[1].starts_with("start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg"), "{read}");
    assert_eq!(lines[2].split(", ").count(), lines[1].split(", ").count(), "{read}");
    assert_eq!(lines[2].split(", ").nth(4), Some("2000"), "{read}");
    let old = world.run("kafka-consumer-perf-test --topic rivers --messages 2000 --threads 1 --num-fetch-threads 2");
    assert!(old.contains(", 2000, ") && old.matches("is deprecated and has no effect").count() == 2, "{old}");
}
