//! Authorization decisions, compared with Kafka 4.3's StandardAuthorizer.

use super::*;
use types::{Text, Uuid};

/// Parses an ACL such as `allow alice read topic orders* from 10.0.0.1`. A trailing `*` makes a prefixed pattern.
fn rule(number: usize, line: &str) -> Acl {
    let words: Vec<&str> = line.split_whitespace().collect();
    let [permission, user, operation, resource, name, rest @ ..] = &words[..] else { panic!("{line}") };
    let prefix = name.strip_suffix('*').filter(|prefix| !prefix.is_empty());
    let code = |known: Option<i8>| known.unwrap_or_else(|| panic!("{line}"));
    let named = |name: &str, word: &str| name.eq_ignore_ascii_case(word);
    Acl {
        id: Uuid([u8::try_from(number).expect("few rules"); 16]),
        resource_type: code(ResourceType::EACH.iter().find(|it| named(it.name(), resource)).map(|it| it.code())),
        resource_name: Text::from(prefix.unwrap_or(name)),
        pattern_type: if prefix.is_some() { PatternType::Prefixed } else { PatternType::Literal }.code(),
        principal: Text::from(format!("User:{user}")),
        host: Text::from(rest.get(1).copied().unwrap_or(ANY)),
        operation: code(Operation::EACH.iter().find(|it| named(it.name(), operation)).map(|it| it.code())),
        permission_type: code(Permission::EACH.iter().find(|it| named(it.name(), permission)).map(|it| it.code())),
        ..Default::default()
    }
}

fn rules(lines: &str) -> AclIndex {
    let mut rules = AclIndex::default();
    for (number, line) in (1..).zip(lines.split(';').filter(|line| !line.trim().is_empty())) {
        rules.add(&rule(number, line));
    }
    rules
}

fn authorizer(allows_unnamed: bool) -> Authorizer {
    Authorizer { super_users: [Text::from("User:root")].into(), allows_unnamed }
}

/// Authorizes `user operation resource name [from host]`. The name `?` means any resource of the type.
fn authorize(authorizer: &Authorizer, rules: &AclIndex, action: &str) -> bool {
    let parsed = rule(0, &format!("allow {action}"));
    let host = if parsed.host == *ANY { "10.0.0.9" } else { parsed.host.as_str() };
    let action = AccessRequest {
        principal: &parsed.principal,
        host,
        operation: Operation::from_code(parsed.operation).expect("just written"),
        resource: ResourceType::from_code(parsed.resource_type).expect("just written"),
        name: &parsed.resource_name,
    };
    if parsed.resource_name == *"?" {
        return authorizer.allows_any(rules, &action);
    }
    authorizer.decide(rules, &action).is_allowed()
}

/// Asserts the expected decision for each action.
fn check(lines: &str, actions: &[(&str, bool)]) {
    let (authorizer, rules) = (authorizer(false), rules(lines));
    for (action, allowed) in actions {
        assert_eq!(authorize(&authorizer, &rules, action), *allowed, "{action}\nunder {lines}");
    }
}

#[test]
fn access_is_denied_by_default() {
    check("", &[("alice read topic orders", false), ("root read topic orders", true)]);
    let (lax, rules) = (authorizer(true), rules("allow alice read topic orders; allow alice all group g*"));
    let actions = ["bob read topic others", "bob read topic orders", "bob read group gg", "bob read group h"];
    assert_eq!(actions.map(|action| authorize(&lax, &rules, action)), [true, false, false, true]);
}

#[test]
fn literal_wildcard_and_prefixed_patterns_match() {
    check(
        "allow alice read topic orders; allow alice read topic pay*; allow alice write topic *; allow alice read topic ž*",
        &[
            ("alice read topic orders", true),
            ("alice read topic orders2", false),
            ("alice read topic order", false),
            ("alice read topic pay", true),
            ("alice read topic payments", true),
            ("alice read topic pa", false),
            ("alice read topic žito", true),
            ("alice read topic šípek", false),
            ("alice write topic whatever", true),
            ("bob write topic whatever", false),
            ("alice write group whatever", false),
        ],
    );
}

/// Includes patterns that sort between two prefixes of the name without matching it.
#[test]
fn every_prefix_of_a_name_is_found() {
    check(
        "allow a read topic f*; allow b read topic foo*; allow c read topic foob*; allow d read topic fa*; \
         allow e read topic foobar*; allow f read topic fooa*; allow g read topic gar*; allow h read topic fooba",
        &[
            ("a read topic foobar", true),
            ("b read topic foobar", true),
            ("c read topic foobar", true),
            ("d read topic foobar", false),
            ("e read topic foobar", true),
            ("f read topic foobar", false),
            ("g read topic foobar", false),
            ("h read topic foobar", false),
        ],
    );
}

#[test]
fn deny_overrides_allow() {
    check(
        "allow alice all topic orders; deny * all topic ord*; allow bob read topic x; deny bob read topic *; \
         allow * read topic y; deny carol read topic y from 10.0.0.1",
        &[
            ("alice read topic orders", false),
            ("root read topic orders", true),
            ("bob read topic x", false),
            ("carol read topic y", true),
            ("carol read topic y from 10.0.0.1", false),
            ("dora read topic y from 10.0.0.1", true),
        ],
    );
}

#[test]
fn a_host_may_be_a_cidr_range() {
    check(
        "allow alice write topic t from 10.0.0.0/8; deny alice write topic t from 10.9.0.0/16; \
         allow alice write topic t from 2001:db8::/32",
        &[
            ("alice write topic t from 10.255.255.255", true),
            ("alice write topic t from 11.0.0.0", false),
            ("alice write topic t from 10.9.0.0", false),
            ("alice write topic t from 2001:db8:0:0:0:0:0:1", true),
            ("alice write topic t from 2001:db9:0:0:0:0:0:1", false),
            ("alice write topic t from a00:0:0:0:0:0:0:1", false),
            ("alice write topic ? from 10.0.0.1", true),
            ("alice write topic ? from 10.9.0.1", false),
        ],
    );
}

#[test]
fn allowed_operations_imply_describe() {
    check(
        "allow r read topic t; allow w write topic t; allow d delete topic t; allow a alter topic t; \
         allow c create topic t; allow x alter_configs topic t; allow s all topic t; deny s read topic t",
        &[
            ("r describe topic t", true),
            ("w describe topic t", true),
            ("d describe topic t", true),
            ("a describe topic t", true),
            ("c describe topic t", false),
            ("x describe topic t", false),
            ("x describe_configs topic t", true),
            ("a describe_configs topic t", false),
            // Denying Read does not deny Describe.
            ("s describe topic t", true),
            ("s read topic t", false),
        ],
    );
}

#[test]
fn a_producer_without_a_transaction_needs_one_topic_that_it_may_write() {
    check(
        "allow a write topic t; allow b write topic t; deny b write topic t*; allow c write topic t*; deny c write topic tt; \
         allow d write topic *; deny d write topic x; allow e read topic t; deny f write topic *; allow f write topic t; \
         allow g write topic t; deny g write topic t; allow h all topic t from 10.0.0.1",
        &[
            ("a write topic ?", true),
            ("b write topic ?", false),
            ("c write topic ?", true),
            ("d write topic ?", true),
            ("e write topic ?", false),
            ("f write topic ?", false),
            ("g write topic ?", false),
            ("h write topic ?", false),
            ("h write topic ? from 10.0.0.1", true),
            ("i write topic ?", false),
            ("root write topic ?", true),
        ],
    );
}

#[test]
fn removed_acls_leave_no_index_entries() {
    let mut all = rules("allow a read topic t; allow a read topic t; deny b all group g*");
    let decisions =
        |rules: &AclIndex| ["a read topic t", "c read topic t"].map(|it| authorize(&authorizer(true), rules, it));
    assert_eq!(decisions(&all), [true, false]);
    all.remove(Uuid([1; 16]));
    assert_eq!(decisions(&all), [true, false], "another says the same");
    all.remove(Uuid([2; 16]));
    assert_eq!(decisions(&all), [true, true]);
    all.remove(Uuid([3; 16]));
    all.remove(Uuid([3; 16]));
    assert_eq!(all, AclIndex::default());
}

#[test]
fn filters_match_as_in_kafka() {
    let all = rules(
        "allow a read topic orders; allow a read topic ord*; deny b write topic *; allow a all group orders; \
         allow a read topic ordersx",
    );
    let found = |filter: Filter| all.matching(&filter).map(|acl| acl.id.0[0]).collect::<Vec<u8>>();
    let orders = |pattern_type| Filter {
        resource_type: 2,
        resource_name: Some(Text::from("orders")),
        pattern_type,
        ..Filter::default()
    };
    assert_eq!(found(Filter::default()), [1, 2, 3, 4, 5]);
    assert_eq!((found(orders(1)), found(orders(3)), found(orders(4))), (vec![1], vec![1], vec![]));
    assert_eq!(found(orders(2)), [1, 2, 3], "all that it falls under");
    assert_eq!(found(Filter { principal: Some(Text::from("User:b")), ..Filter::default() }), [3]);
    assert_eq!(found(Filter { operation: 3, permission_type: 3, ..Filter::default() }), [1, 2, 5]);
    assert!(found(Filter { pattern_type: 0, ..Filter::default() }).is_empty());
}

#[test]
fn a_default_dead_letter_topic_is_authorized_as_its_source() {
    check(
        "allow worker read topic jobs; allow worker write topic jobs; allow team read topic jo*; \
         allow all read topic *; deny all read topic jobs; allow prefix all topic __*; allow named read topic __dlq.jobs; \
         allow kept read topic jobs; deny kept read topic __dlq.*; allow node all cluster kafka-cluster",
        &[
            ("worker read topic __dlq.jobs", true),
            ("worker describe topic __dlq.jobs", true),
            ("worker read topic __dlq.mail", false),
            ("worker write topic __dlq.jobs", false),
            ("worker delete topic __dlq.jobs", false),
            ("team read topic __dlq.jobs", true),
            ("all read topic __dlq.mail", true),
            ("all read topic __dlq.jobs", false),
            ("all read topic __dlq-BwcHBwcHBwcHBwcHBwcHBw", false),
            ("prefix read topic __dlq.jobs", false),
            ("prefix create topic __dlq.jobs", false),
            ("named read topic __dlq.jobs", false),
            ("kept read topic __dlq.jobs", false),
            ("node create topic __dlq.jobs", true),
            ("node write topic __dlq.jobs", true),
            ("node read topic __dlq.jobs", false),
            ("root read topic __dlq.jobs", true),
        ],
    );
    let (lax, rules) = (authorizer(true), rules("allow alice read topic jobs"));
    let actions = ["alice read topic __dlq.jobs", "bob read topic __dlq.jobs", "bob read topic __dlq.mail"];
    assert_eq!(actions.map(|action| authorize(&lax, &rules, action)), [true, false, true]);
}
