//! Settings of the schema registry.

use super::super::definition::{Definition, NULL, Valid, boolean, int, long, string};

const COMPATIBILITY_LEVELS: &[&str] =
    &["NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"];

pub const TABLE: &[Definition] = &[
    boolean("vltava.schema.registry.allow.insecure", "false")
        .doc("Let the schema registry accept passwords and tokens without HTTPS on an address other than loopback."),
    string("vltava.schema.registry.compatibility", "BACKWARD")
        .valid(Valid::OneOf(COMPATIBILITY_LEVELS))
        .doc("Compatibility level of the schema registry until one is set through its API. Set it on every broker."),
    int("vltava.schema.registry.connections.max", "4096").between(1, 1_000_000).doc(
        "Most connections to the schema registry. A further one replaces the connection that has been idle the longest.",
    ),
    long("vltava.schema.registry.idle.ms", "120000")
        .between(100, 86_400_000)
        .doc("Time after which the schema registry closes a connection without a request."),
    string("vltava.schema.registry.listen", NULL).doc(
        "Address of the schema registry: host:port, or `off`. If unset, 127.0.0.1 and the first listener's port plus \
         8989.",
    ),
    string("vltava.schema.registry.listener.name", NULL).doc(
        "Listener whose TLS and authentication the schema registry uses. If unset, a listener that authenticates if \
         there is one, and otherwise the inter-broker listener.",
    ),
    string("vltava.schema.registry.topic", "_schemas")
        .doc("Topic in which the schema registry stores its state. Set it on every node."),
];
