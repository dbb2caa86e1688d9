//! Broker settings for healing, balancing and decommissioning.

use super::super::definition::{Definition, NULL, Valid, int, list, long, string};

const MODES: Valid = Valid::OneOf(&["off", "advise", "on"]);

pub const TABLE: &[Definition] = &[
    long(crate::balancer::RATE, "52428800").at_least(1).cluster_wide().doc(
        "The rate at which a broker copies the replicas that healing, balancing or a decommission gives it, beyond \
         twice their rate of appends.",
    ),
    int("vltava.balancing.disk.percent.max", "85")
        .between(20, 100)
        .cluster_wide()
        .doc("Balancing moves replicas off a fuller disk, and onto none that is within 10 points of this."),
    long("vltava.balancing.interval.ms", "30000")
        .at_least(1000)
        .cluster_wide()
        .doc("The time between two load reports of a broker, and between two plans of the controller."),
    string("vltava.balancing.mode", "advise").valid(MODES).cluster_wide().doc(
        "Whether replicas move to even out the brokers and their disks. With advise, `vltava cluster plan` shows the \
         moves, and none starts.",
    ),
    long("vltava.balancing.tolerance.bytes", "1073741824").at_least(1).cluster_wide().doc(
        "A broker that is within this many bytes of the mean, or within 10 % of it, is balanced. For write traffic, \
         the tolerance is 1/1024 of this per second.",
    ),
    list(crate::balancer::DECOMMISSIONED, "").cluster_wide().doc(
        "The nodes that the controller is removing. Change it with `vltava broker decommission`; it can be set only as \
         a dynamic default of all brokers.",
    ),
    long("vltava.healing.delay.ms", "900000")
        .at_least(0)
        .cluster_wide()
        .doc("How long a broker, a log directory or a voter must be down before it is replaced."),
    string("vltava.healing.mode", NULL).valid(MODES).cluster_wide().doc(
        "Whether the replicas and the vote of a lost broker, and the replicas of a failed disk, are restored \
         elsewhere. Unset: on in a new cluster, and advise in one that was upgraded or migrated.",
    ),
];
