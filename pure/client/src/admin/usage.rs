//! Vltava's own request for what users, client ids, addresses and topics have recently used of a broker.

use super::request::{AdminRequest, ApiError};
use types::Text;
use wire::describe_usage_response::UsageRow as WireRow;
use wire::{DescribeUsageRequest, Request, Response};

/// Kinds of rows.
const OTHER: i8 = 1;
const NODES: i8 = 2;
/// The dimensions whose rows are the fields of [`RackBytes`].
const RACK_DIMENSIONS: [i8; 3] = [4, 5, 6];

/// Describes the receiving broker's usage.
#[derive(Clone, Copy, Debug)]
pub struct DescribeUsage {
    /// Up to 5,000 selects the last 5 to 10 seconds, and more the last one to two minutes.
    pub window_ms: i32,
}

/// The usage of one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// The time that the counts cover.
    pub elapsed_ms: u64,
    /// The rows of all dimensions.
    pub rows: Vec<UsageRow>,
    /// The records that it received from producers.
    pub produced: RackBytes,
    /// The records that it sent to followers.
    pub replicated: RackBytes,
    /// The records that it sent to consumers.
    pub consumed: RackBytes,
}

/// Record bytes by the rack of a broker's peers. All are zero on a broker without a rack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RackBytes {
    /// The peer is in the broker's rack.
    pub same_rack: u64,
    /// It is in another.
    pub cross_rack: u64,
    /// Its rack is not known.
    pub unknown: u64,
}

/// What the name of a row is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UsageDimension {
    /// The name of a principal, without its type.
    User,
    /// A `client.id`.
    ClientId,
    /// A client's IP address.
    Address,
    /// A topic.
    Topic,
}

/// Whose usage a row has.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UsageKey {
    /// A name above 200 bytes is cut, and ends with `…`.
    Named(String),
    /// The light names that have no row of their own, and the topics that the caller may not describe.
    Other,
    /// The cluster's own nodes.
    Nodes,
}

/// The usage of one name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsageRow {
    /// What the name is.
    pub dimension: UsageDimension,
    /// The name.
    pub key: UsageKey,
    /// The user behind this usage, if there is only one.
    pub user: Option<String>,
    /// The client id behind it, if there is only one.
    pub client_id: Option<String>,
    /// The address behind it, if there is only one.
    pub address: Option<String>,
    /// The amounts.
    pub counts: UsageCounts,
}

/// The amounts in [`Usage::elapsed_ms`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UsageCounts {
    /// The bytes of requests. For a topic, of appended records.
    pub bytes_in: u64,
    /// The bytes of responses. For a topic, of the records that consumers fetched.
    pub bytes_out: u64,
    /// For a topic, the writes to a partition and the reads that returned records.
    pub requests: u64,
    /// The requests that neither wrote nor returned records.
    pub empty_requests: u64,
    /// The requests with at least one error. For a topic, the rejected writes.
    pub errors: u64,
    /// The time for which quotas muted connections.
    pub throttle_ms: u64,
    /// The connections that are open now.
    pub open_connections: u64,
    /// The connections that were opened.
    pub new_connections: u64,
    /// The connections that the broker closed because they held memory without progress.
    pub evicted_connections: u64,
    /// The producer ids that were assigned. For a topic, those that began to write to a partition.
    pub producer_ids: u64,
}

impl AdminRequest for DescribeUsage {
    type Answer = Usage;

    fn request(&self) -> Request {
        DescribeUsageRequest { window_ms: self.window_ms, ..Default::default() }.into()
    }

    fn read(&self, response: Response) -> Result<Usage, ApiError> {
        let Response::DescribeUsage(response) = response else { return Err(ApiError::foreign()) };
        ApiError::check(response.error_code, None)?;
        Ok(Usage {
            elapsed_ms: unsigned(response.elapsed_ms),
            rows: response.rows.iter().filter_map(row).collect(),
            produced: rack_bytes(&response.rows, OTHER, |row| row.bytes_in),
            replicated: rack_bytes(&response.rows, NODES, |row| row.bytes_out),
            consumed: rack_bytes(&response.rows, OTHER, |row| row.bytes_out),
        })
    }
}

fn rack_bytes(rows: &[WireRow], kind: i8, bytes: fn(&WireRow) -> i64) -> RackBytes {
    let of = |dimension| rows.iter().find(|row| (row.dimension, row.kind) == (dimension, kind)).map_or(0, bytes);
    let [same_rack, cross_rack, unknown] = RACK_DIMENSIONS.map(of).map(unsigned);
    RackBytes { same_rack, cross_rack, unknown }
}

/// `None` for racks, and for a dimension or a kind of a later release.
fn row(row: &WireRow) -> Option<UsageRow> {
    use UsageDimension::{Address, ClientId, Topic, User};
    let owned = |name: &Option<Text>| name.as_ref().map(Text::to_string);
    Some(UsageRow {
        dimension: *[User, ClientId, Address, Topic].get(usize::try_from(row.dimension).ok()?)?,
        key: match row.kind {
            0 => UsageKey::Named(row.name.to_string()),
            OTHER => UsageKey::Other,
            NODES => UsageKey::Nodes,
            _ => return None,
        },
        user: owned(&row.user),
        client_id: owned(&row.client_id),
        address: owned(&row.address),
        counts: UsageCounts {
            bytes_in: unsigned(row.bytes_in),
            bytes_out: unsigned(row.bytes_out),
            requests: unsigned(row.requests),
            empty_requests: unsigned(row.empty_requests),
            errors: unsigned(row.errors),
            throttle_ms: unsigned(row.throttle_ms),
            open_connections: unsigned(row.open_connections),
            new_connections: unsigned(row.new_connections),
            evicted_connections: unsigned(row.evicted_connections),
            producer_ids: unsigned(row.producer_ids),
        },
    })
}

fn unsigned(count: i64) -> u64 {
    u64::try_from(count).unwrap_or(0)
}
