//! Share groups.
