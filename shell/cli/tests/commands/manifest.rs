//! Tests of `vltava apply`, `diff`, `export` and `serve --apply`.

use crate::security::node::{AS_ROOT, AUTHORIZER, BASE, Node, PLAIN, TIMEOUT, free_address, wait};
use expect_test::{Expect, expect};

const MANUAL: &str = include_str!("../../../../docs/topics.md");
const OPEN: [&str; 3] = ["listeners=PLAINTEXT://ADDRESS\n", AUTHORIZER, "super.users=User:ANONYMOUS\n"];

/// The blocks in this language of the manual's section on manifests.
fn blocks(language: &str) -> Vec<&'static str> {
    let (_, section) = MANUAL.split_once("\n## Manifests\n").expect("the page has this section");
    section.split("```").skip(1).step_by(2).filter_map(|it| it.strip_prefix(language)?.strip_prefix('\n')).collect()
}

fn write_example(node: &Node) {
    node.write("cluster.yaml", blocks("yaml")[0]);
    node.write("order.avsc", r#"{"type": "record", "name": "Order", "fields": [{"name": "sum", "type": "Money"}]}"#);
}

/// Runs one shell command per line.
fn check(node: &Node, script: &str, expected: Expect) {
    let prelude = format!("exec 2>&1; export PASSWORD_ALICE=secret; ROOT='{AS_ROOT}'; ALICE=${{ROOT//root/alice}}");
    let run = |line| format!("$ {line}\n{}", node.run(&format!("{prelude}; {line} || echo exit $?")));
    expected.assert_eq(&script.lines().map(str::trim).map(run).collect::<String>().replace(&node.address, "BROKER"));
}

#[test]
fn the_manual_works_and_an_export_recreates_the_cluster() {
    let [source, copy] = [(); 2].map(|()| Node::started(&OPEN));
    write_example(&source);
    source.run("vltava topic create orders.old 010; vltava acl deny eve --consume 010 --host ::1");
    source.refuse("vltava apply cluster.yaml", "PASSWORD_ALICE is not set; nothing was changed");
    source.run(&format!("export PASSWORD_ALICE=secret\n{}", blocks("")[..2].concat()));
    source.run(r#"echo 'syntax = "proto3"; message A {}' > a.proto; vltava schema register :.test:a a.proto"#);
    let export = source.run("vltava export");
    expect![[r#"
        defaults:
          log.retention.ms: 14d
        topics:
          "010":
            partitions: 1
          orders:
            partitions: 6
            replication_factor: 1
            config:
              max.message.bytes: 2MiB
              retention.ms: 30d
          orders.retry:
            partitions: 1
        users:
          alice:
            password: {env: PASSWORD_ALICE}
            mechanisms: [SCRAM-SHA-512]
        acls:
          - principal: User:alice
            allow: [read, write]
            topic: orders
          - principal: User:alice
            allow: [read, write]
            topic: orders.*
          - principal: User:eve
            deny: [read]
            topic: "010"
            host: "0:0:0:0:0:0:0:1"
        quotas:
          - user: alice
            producer_byte_rate: 10MB
        schemas:
          ":.test:a":
            versions:
              - version: 1
                id: 3
                format: protobuf
                schema: |
                  syntax = "proto3";

                  message A {}
          money:
            versions:
              - version: 1
                id: 1
                format: avro
                schema: |-
                  {"type":"fixed","name":"Money","size":8}
          orders-value:
            compatibility: FULL
            versions:
              - version: 1
                id: 2
                format: avro
                references:
                  - {name: Money, subject: money, version: 1}
                schema: |-
                  {"type":"record","name":"Order","fields":[{"name":"sum","type":"Money"}]}
        registry:
          compatibility: BACKWARD
        ...
    "#]]
    .assert_eq(&export);
    copy.write("all.yaml", &export);
    // As an interrupted run leaves it.
    copy.run("vltava topic create 010; echo 'schemas: {money: {mode: IMPORT}}' | vltava apply -");
    copy.run("PASSWORD_ALICE=secret vltava apply all.yaml");
    copy.run("vltava diff all.yaml --prune={defaults,topics,config,users,acls,quotas,schemas}");
    assert_eq!(copy.run("vltava export"), export);
    copy.write(
        "none.yaml",
        "{defaults: {}, topics: {orders: {}}, users: {}, acls: [], quotas: [], schemas: {}}\n...\n",
    );
    check(
        &copy,
        r#"echo 'schemas: {money: {versions: [{format: avro, schema: "[]"}]}}' | vltava apply - 2>&1 | grep -c 'incompatible.*nothing was changed'
        echo 'schemas: {b: {versions: [{format: avro, schema: "[]", id: 1, version: 1}]}}' | vltava apply - >/dev/null
        vltava apply none.yaml --prune={defaults,topics,config,users,acls,quotas,schemas} --allow={delete:*,data-loss,exposure} | tail -1
        vltava export"#,
        expect![[r#"
            $ echo 'schemas: {money: {versions: [{format: avro, schema: "[]"}]}}' | vltava apply - 2>&1 | grep -c 'incompatible.*nothing was changed'
            1
            $ echo 'schemas: {b: {versions: [{format: avro, schema: "[]", id: 1, version: 1}]}}' | vltava apply - >/dev/null
            vltava: refused: subject b: id 1 belongs to another schema, of money: remove `id` and `version` to get a new one; nothing was changed
            exit 1
            $ vltava apply none.yaml --prune={defaults,topics,config,users,acls,quotas,schemas} --allow={delete:*,data-loss,exposure} | tail -1
            applied 14 changes to the cluster at BROKER
            $ vltava export
            defaults: {}
            topics:
              orders:
                partitions: 6
                replication_factor: 1
            users: {}
            acls: []
            quotas: []
            schemas: {}
            registry:
              compatibility: BACKWARD
            ...
        "#]],
    );
}

#[test]
fn a_refused_or_invalid_plan_changes_nothing() {
    check(
        &Node::started(&OPEN[..1]),
        "mkdir -p m/..data m/team; vltava apply m --prune topics
        echo 'topics: {a: {}}' | tee m/..data/a.yaml m/team/a.yml > m/a.yaml; vltava apply m
        : > m/team/a.yml; vltava apply m
        rm m/team/a.yml; vltava diff m --json
        vltava apply m --prune topics
        vltava apply -f m
        echo 'topics: {b: {}, a: {config: {retention.ms: 1d}}}' | vltava apply - >/dev/null
        echo 'defaults: {log.retention.ms: 1d}' | vltava diff -
        echo 'topics: {b: {}, c: {replication_factor: 2}}' | vltava apply -
        echo 'topics: {a: {partitions: 2, config: {min.cleanable.dirty.ratio: 1}}}' | vltava apply - --allow repartition
        vltava export --only topics",
        expect![[r#"
            $ mkdir -p m/..data m/team; vltava apply m --prune topics
            vltava: m: the directory has no .yaml or .yml file
            exit 2
            $ echo 'topics: {a: {}}' | tee m/..data/a.yaml m/team/a.yml > m/a.yaml; vltava apply m
            vltava: m/team/a.yml:1: topic a is already declared at m/a.yaml:1
            exit 2
            $ : > m/team/a.yml; vltava apply m
            vltava: m/team/a.yml: the file is empty
            exit 2
            $ rm m/team/a.yml; vltava diff m --json
            {"changes":[{"action":"create","details":[],"name":"a","refusals":[],"risks":[],"section":"topics"}],"notes":[]}
            exit 6
            $ vltava apply m --prune topics
            vltava: cannot prune: m/a.yaml may be truncated. If it is complete, end it with the line `...`
            exit 2
            $ vltava apply -f m
            + topic a
            applied 1 change to the cluster at BROKER
            $ echo 'topics: {b: {}, a: {config: {retention.ms: 1d}}}' | vltava apply - >/dev/null
            vltava: refused: topic a: the change of retention.ms can delete records; needs --allow data-loss:a; nothing was changed
            exit 1
            $ echo 'defaults: {log.retention.ms: 1d}' | vltava diff -
            ~ default log.retention.ms (value: (not set) -> 1d)
                refused: the change can delete records of a; needs --allow data-loss:log.retention.ms
            planned 1 change to the cluster at BROKER
            exit 7
            $ echo 'topics: {b: {}, c: {replication_factor: 2}}' | vltava apply -
            + topic b
            + topic c (replication_factor: 2)
            vltava: creating topics: topic c: Unable to replicate the partition 2 time(s): The replication factor exceeds the 1 registered broker(s). (INVALID_REPLICATION_FACTOR); nothing was changed
            exit 1
            $ echo 'topics: {a: {partitions: 2, config: {min.cleanable.dirty.ratio: 1}}}' | vltava apply - --allow repartition
            ~ topic a (partitions: 1 -> 2)
                allowed: keys move to other partitions, and this cannot be undone
            ~ topic a (min.cleanable.dirty.ratio: (not set) -> 1)
            applied 2 changes to the cluster at BROKER
            $ vltava export --only topics
            topics:
              a:
                partitions: 2
                config:
                  min.cleanable.dirty.ratio: "1.0"
            ...
        "#]],
    );
}

#[test]
fn a_secured_node_applies_its_manifest_and_hidden_topics_are_not_absent() {
    let mut node = Node::new();
    node.write(
        "server.properties",
        &[BASE, PLAIN, AUTHORIZER, "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256\n"].concat(),
    );
    node.write("bob", "first\r\n");
    node.write(
        "m.yaml",
        "topics: {hidden: {}}\nusers: {bob: {password: {file: bob}}}\nacls:
- {principal: alice, allow: all, topic: '*'}
- {principal: alice, deny: all, topic: hid*}
- {principal: alice, allow: all, cluster: kafka-cluster}",
    );
    node.serve("vltava serve server.properties --apply m.yaml");
    let as_bob = |password| {
        format!(
            "vltava topic list {AS_ROOT} -X sasl.mechanism=SCRAM-SHA-256 -X sasl.username=bob -X sasl.password={password}"
        )
    };
    node.run(&as_bob("first"));
    check(
        &node,
        "vltava diff m.yaml $ALICE
        vltava export $ALICE
        vltava export --only schemas $ALICE
        vltava export --only topics --partial $ALICE
        echo 'defaults: {log.retention.ms: 1d}' | vltava diff - $ALICE
        printf 'acls: []\\n...' | vltava diff - --prune acls $ALICE
        echo second > bob; vltava apply m.yaml --reset-passwords $ROOT",
        expect![[r#"
            $ vltava diff m.yaml $ALICE
            vltava: this principal needs Describe and DescribeConfigs on topic hidden: see `vltava acl why`
            exit 1
            $ vltava export $ALICE
            vltava: the export would lack any topics that this principal may not describe: use --partial to accept that
            exit 1
            $ vltava export --only schemas $ALICE
            vltava: the export would lack any subjects that this principal may not read: use --partial to accept that
            exit 1
            $ vltava export --only topics --partial $ALICE
            warning: the export lacks any topics that this principal may not describe
            topics: {}
            ...
            $ echo 'defaults: {log.retention.ms: 1d}' | vltava diff - $ALICE
            ~ default log.retention.ms (value: (not set) -> 1d)
                refused: the change can delete records of topics that this principal may not describe; needs --allow data-loss:log.retention.ms
            planned 1 change to the cluster at BROKER
            exit 7
            $ printf 'acls: []\n...' | vltava diff - --prune acls $ALICE
            - ACL of User:alice (allow all on every topic)
            - ACL of User:alice (deny all on topic hid*)
                refused: it lifts a denial; needs --allow exposure:User:alice
            - ACL of User:alice (allow all on the cluster)
                refused: User:alice loses ALTER on kafka-cluster, unless it is a super user; needs --allow lockout:User:alice
            planned 3 changes to the cluster at BROKER
            exit 7
            $ echo second > bob; vltava apply m.yaml --reset-passwords $ROOT
            ~ user bob (password for SCRAM-SHA-256, SCRAM-SHA-512)
            applied 1 change to the cluster at BROKER
        "#]],
    );
    node.run(&as_bob("second"));
}

#[test]
fn what_cannot_be_read_is_neither_verified_nor_empty() {
    let mut node = Node::started(&[PLAIN, AUTHORIZER]);
    node.write(
        "m.yaml",
        "users: {bob: {password: {env: PASSWORD_ALICE}}}\nacls:
- {principal: alice, allow: [alter, describe], cluster: kafka-cluster}",
    );
    node.run(&format!("PASSWORD_ALICE=secret vltava apply m.yaml {AS_ROOT}"));
    node.write("none.yaml", "{users: {}, acls: [], schemas: {}}\n...\n");
    check(
        &node,
        "vltava diff none.yaml --prune users --allow delete:bob $ALICE
        vltava diff none.yaml --prune schemas $ALICE
        vltava diff none.yaml --prune acls $ALICE | grep -c 'needs --allow lockout'
        vltava apply none.yaml --prune acls --allow={lockout,exposure} --timeout 5 $ALICE >/dev/null",
        expect![[r#"
            $ vltava diff none.yaml --prune users --allow delete:bob $ALICE
            - user bob (SCRAM-SHA-256, SCRAM-SHA-512)
                allowed: the credentials cannot be recovered
                refused: the cluster hides super.users, so the nodes may use these credentials; needs --allow lockout:bob
            planned 1 change to the cluster at BROKER
            exit 7
            $ vltava diff none.yaml --prune schemas $ALICE
            note: subjects that this principal may not read are not pruned
            no changes to the cluster at BROKER
            $ vltava diff none.yaml --prune acls $ALICE | grep -c 'needs --allow lockout'
            2
            $ vltava apply none.yaml --prune acls --allow={lockout,exposure} --timeout 5 $ALICE >/dev/null
            vltava: cannot verify the result: listing ACLs: CLUSTER_AUTHORIZATION_FAILED; check the principal's ACLs with `vltava acl why`; all changes were accepted
            exit 5
        "#]],
    );
    node.start(&[PLAIN]);
    check(
        &node,
        "vltava diff none.yaml --prune acls $ROOT",
        expect![[r#"
            $ vltava diff none.yaml --prune acls $ROOT
            note: the cluster has no authorizer, so any stored ACLs cannot be listed or pruned
            no changes to the cluster at BROKER
        "#]],
    );
}

#[test]
fn nodes_apply_together_and_are_ready_only_afterwards() {
    let (mut nodes, peers) = ([(); 3].map(|()| Node::new()), [(); 3].map(|()| free_address()));
    let environments = [0, 1, 2].map(|id: usize| {
        write_example(&nodes[id]);
        nodes[id].run(
            "sed -i 's/factor: 1/factor: 3/; s/- format/- id: 7\\n        version: 1\\n        format/' cluster.yaml",
        );
        nodes[id].write("server.properties", &[BASE, OPEN[1], OPEN[2]].concat());
        format!(
            "env PASSWORD_ALICE=secret VLTAVA_APPLY=cluster.yaml VLTAVA_NODE_ID={id} VLTAVA_HTTP_LISTEN={} \
             VLTAVA_LISTENERS=PLAINTEXT://ADDRESS,CONTROLLER://{} VLTAVA_CONTROLLER_QUORUM_VOTERS=0@{},1@{} vltava",
            free_address(),
            peers[id],
            peers[0],
            peers[1]
        )
    });
    let [serve, health] =
        ["serve server.properties", "health-check"].map(|it| environments.each_ref().map(|env| format!("{env} {it}")));
    nodes[0].spawn(&serve[0]);
    nodes[1].spawn(&serve[1]);
    wait("the cause", || {
        nodes[0].attempt(&health[0]).expect_err("a broker is missing").contains("INVALID_REPLICATION_FACTOR")
    });
    assert_eq!(nodes[0].read("out"), "");
    nodes[2].spawn(&serve[2]);
    for (node, health) in nodes.iter_mut().zip(&health) {
        node.process.as_mut().expect("it runs").wait_ready(TIMEOUT).expect("it applies the manifest");
        assert!(node.run(health).contains("orders.retry"));
        assert!(node.read("log").contains("the cluster matches the manifest"), "{}", node.read("log"));
    }
    nodes[0].run("vltava diff cluster.yaml");
}

#[test]
fn an_outdated_manifest_neither_deletes_records_nor_prevents_a_restart() {
    let mut node = Node::started(&OPEN[..1]);
    node.run("vltava topic create a");
    let serve = format!("{} server.properties", blocks("")[2].trim());
    node.write("cluster.yaml", "topic: {}");
    node.refuse(&serve, "cluster.yaml:1: unknown key");
    node.write("cluster.yaml", "topics: {a: {config: {retention.ms: 1}}, fresh: {}}");
    node.serve(&serve);
    assert!(node.read("log").contains("changes were skipped"));
    let export = node.run("vltava export --only topics");
    assert!(export.contains("fresh") && !export.contains("retention"), "{export}");
}
