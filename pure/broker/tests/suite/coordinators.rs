//! Group and transaction coordinators while they load and change leaders.
