//! Tests of `vltava acl` and `kafka-acls`.

use crate::check;
use crate::world::World;
use expect_test::expect;

#[test]
fn acls_are_added_listed_explained_and_removed() {
    let world = World::with_rules();
    check(
        &world,
        "acl list
        acl allow alice --produce orders --consume orders.* --group orders --dry-run
        acl allow alice --produce orders --consume orders.* --group orders
        acl deny alice --consume orders.secret --host 10.0.0.7
        acl allow bob
        acl list alice
        acl why alice --write orders
        acl why alice --read orders.secret --host 10.0.0.7
        acl why alice --see orders.new --json
        acl why alice --write payments
        acl why ANONYMOUS --cluster alter
        acl remove alice --produce orders
        acl remove alice --produce orders
        acl remove alice --dry-run",
        expect![[r#"
            $ acl list
            no ACLs found; add one with `vltava acl allow`
            $ acl allow alice --produce orders --consume orders.* --group orders --dry-run
            would add 3 ACLs
            USER   RULE   OPERATION  ON              FROM
            alice  allow  write      topic orders    anywhere
            alice  allow  read       topic orders.*  anywhere
            alice  allow  read       group orders    anywhere
            $ acl allow alice --produce orders --consume orders.* --group orders
            added 3 ACLs
            USER   RULE   OPERATION  ON              FROM
            alice  allow  write      topic orders    anywhere
            alice  allow  read       topic orders.*  anywhere
            alice  allow  read       group orders    anywhere
            $ acl deny alice --consume orders.secret --host 10.0.0.7
            added 1 ACL
            USER   RULE  OPERATION  ON                   FROM
            alice  deny  read       topic orders.secret  10.0.0.7
            $ acl allow bob
            vltava: no operation specified: use --produce, --consume, --group, --transaction, --manage or --everything
            exit 2
            $ acl list alice
            USER   RULE   OPERATION  ON                   FROM
            alice  allow  write      topic orders         anywhere
            alice  allow  read       topic orders.*       anywhere
            alice  deny   read       topic orders.secret  10.0.0.7
            alice  allow  read       group orders         anywhere
            $ acl why alice --write orders
            yes: an ACL allows User:alice WRITE on topic orders
            $ acl why alice --read orders.secret --host 10.0.0.7
            no: an ACL denies User:alice READ on topic orders.secret from 10.0.0.7
            $ acl why alice --see orders.new --json
            {"allowed":true,"rule":{"host":"*","operation":"READ","pattern_type":"PREFIXED","permission":"ALLOW","principal":"User:alice","resource_name":"orders.","resource_type":"TOPIC"},"why":"an ACL allows User:alice READ on topic orders.*"}
            $ acl why alice --write payments
            no: no ACL matches the resource
            $ acl why ANONYMOUS --cluster alter
            yes: the principal is in super.users
            $ acl remove alice --produce orders
            removed 1 ACL
            USER   RULE   OPERATION  ON            FROM
            alice  allow  write      topic orders  anywhere
            $ acl remove alice --produce orders
            vltava: no matching ACL found for alice: see `vltava acl list`
            exit 4
            $ acl remove alice --dry-run
            would remove 3 ACLs
            USER   RULE   OPERATION  ON                   FROM
            alice  allow  read       topic orders.*       anywhere
            alice  deny   read       topic orders.secret  10.0.0.7
            alice  allow  read       group orders         anywhere
        "#]],
    );
    check(
        &world,
        "kafka-acls --add --allow-principal User:bob --producer --topic t --idempotent
        kafka-acls --list --principal User:bob
        kafka-acls --remove --topic t --force
        kafka-acls --list --topic t",
        expect![[r#"
            $ kafka-acls --add --allow-principal User:bob --producer --topic t --idempotent
            Adding ACLs for resource `ResourcePattern(resourceType=TOPIC, name=t, patternType=LITERAL)`:
             	(principal=User:bob, host=*, operation=WRITE, permissionType=ALLOW)
            	(principal=User:bob, host=*, operation=CREATE, permissionType=ALLOW)
            	(principal=User:bob, host=*, operation=DESCRIBE, permissionType=ALLOW)

            Adding ACLs for resource `ResourcePattern(resourceType=CLUSTER, name=kafka-cluster, patternType=LITERAL)`:
             	(principal=User:bob, host=*, operation=IDEMPOTENT_WRITE, permissionType=ALLOW)

            $ kafka-acls --list --principal User:bob
            ACLs for principal `User:bob`
            Current ACLs for resource `ResourcePattern(resourceType=TOPIC, name=t, patternType=LITERAL)`:
            	(principal=User:bob, host=*, operation=WRITE, permissionType=ALLOW)
            	(principal=User:bob, host=*, operation=CREATE, permissionType=ALLOW)
            	(principal=User:bob, host=*, operation=DESCRIBE, permissionType=ALLOW)

            Current ACLs for resource `ResourcePattern(resourceType=CLUSTER, name=kafka-cluster, patternType=LITERAL)`:
            	(principal=User:bob, host=*, operation=IDEMPOTENT_WRITE, permissionType=ALLOW)

            $ kafka-acls --remove --topic t --force
            $ kafka-acls --list --topic t
        "#]],
    );
}

#[test]
fn acl_commands_report_a_missing_authorizer() {
    let world = World::start();
    check(
        &world,
        "acl list
        acl allow alice --produce orders
        acl why alice --write orders",
        expect![[r#"
            $ acl list
            vltava: listing ACLs: no authorizer is configured: set authorizer.class.name (SECURITY_DISABLED)
            exit 1
            $ acl allow alice --produce orders
            vltava: creating ACLs: no authorizer is configured: set authorizer.class.name (SECURITY_DISABLED)
            exit 1
            $ acl why alice --write orders
            yes: no authorizer is configured, so all operations are allowed
        "#]],
    );
}
