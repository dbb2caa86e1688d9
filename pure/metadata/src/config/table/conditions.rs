//! Broker settings for the demotion of sick brokers, and for maintenance.

use super::super::definition::{Definition, NULL, boolean, long};
use crate::condition::{ENABLE, MAINTENANCE_WAIT, QUIET, TIMEOUT};

pub const TABLE: &[Definition] = &[
    boolean(ENABLE, "true").cluster_wide().doc(
        "Whether a broker that hangs, is much slower than the others, lacks disk space or has a wrong clock gives \
         up its leaderships, and leaves the ISRs that it delays. With false, demoted brokers return at once, and \
         one that hangs is fenced after broker.session.timeout.ms.",
    ),
    long(QUIET, "10000").at_least(0).cluster_wide().doc(
        "How long a degraded broker must be free of its fault before it returns. The time doubles, up to 64 times \
         this value, if the broker is demoted again within ten times that time after completing it. A new controller \
         starts the time again.",
    ),
    long(TIMEOUT, NULL).at_least(500).cluster_wide().doc(
        "How long brokers wait for another before it is demoted. Constant waits of a fifth of this count as slowness. Unset: \
         1500; but if broker.session.timeout.ms or replica.lag.time.max.ms is set, the larger of them, and slowness does not count.",
    ),
    long(MAINTENANCE_WAIT, "0").between(0, 86_400_000).doc(
        "How long a node that is told to stop keeps serving while it tries to reserve its stop, as `vltava broker maintenance \
         start` does. It then stops anyway. With 0, it reserves nothing.",
    ),
];
