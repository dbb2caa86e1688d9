//! The guards that the console and the schema registry share: against password guessing, and against DNS rebinding.

pub mod attempts;
pub mod host;
