//! A node's part of a bug report.

/// What only the shell knows, as text. It must contain no secret and no record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnostics {
    pub version: String,
    /// A line for each health issue.
    pub health: String,
    /// In Prometheus's text format.
    pub metrics: String,
    /// The most recent lines.
    pub log: String,
}
