//! Fixed limits of the core's queues, maps and buffers. Adjustable limits are settings instead.
//!
//! Some memory is in no pool of the budget. Decompressing a batch takes one Snappy block or zstd window on each thread.
//! A zstd window is 2 MiB at the default level, 8 MiB at level 19, and above that as large as the decompressed batch,
//! up to 128 MiB. Each compaction also holds one compressed batch and its keys.

/// Longest topic name (Kafka's own bound).
pub const TOPIC_NAME_BYTES_MAX: usize = 249;
/// The longest string in a request, a response or a metadata record, where its length has 16 bits.
pub const STRING_BYTES_MAX: usize = 32_767;
/// The maximum number of pending requests per connection. The shell stops reading at this limit.
pub const REQUESTS_PER_CONNECTION_MAX: usize = 64;
/// The maximum size of a connection's unsent responses. Beyond it, nothing more is read from the connection.
pub const UNSENT_BYTES_PER_CONNECTION_MAX: usize = 1 << 20;
/// The maximum size of the unsent requests on a connection to another node when one more is added. Beyond it, the
/// connection is closed. The largest request fits, with all that may queue behind it.
pub const UNSENT_BYTES_PER_LINK_MAX: usize = 128 << 20;
/// How much a response from another node may exceed the maximum request size.
pub const LINK_RESPONSE_EXTRA_BYTES: usize = 16 << 20;
/// The maximum decompressed size of a batch that compaction and readers of whole batches hold in memory. A larger batch
/// is still validated, stored and searched in chunks.
pub const DECOMPRESSED_BATCH_BYTES_MAX: usize = 256 << 20;
/// The maximum decompressed size of any batch. A megabyte of zstd can expand beyond it, and decompressing that would
/// block everything else on its thread.
pub const PLAIN_BATCH_BYTES_MAX: u64 = 2 << 30;
/// The maximum number of partitions per topic.
pub const PARTITIONS_PER_TOPIC_MAX: i32 = 100_000;
/// The maximum number of topics in a CreateTopics, DeleteTopics or CreatePartitions request.
pub const TOPICS_PER_REQUEST_MAX: usize = 10_000;
/// The maximum number of ACLs that one request adds or removes, because they form one batch of the metadata log.
pub const ACLS_PER_REQUEST_MAX: usize = 10_000;
/// The maximum number of authorization results that a shard caches.
pub const CACHED_AUTHORIZATIONS_MAX: usize = 100_000;
/// The maximum size of the names in each of a shard's caches of authorization results and quotas.
pub const CACHED_NAME_BYTES_MAX: usize = 8 << 20;
/// The budget for the arrays, strings and tagged fields of one request. Records stay in the frame and do not count.
pub const DECODED_REQUEST_BYTES_MAX: usize = 32 << 20;
/// The minimum charge to that budget for a struct or string in an array, because it also becomes an entry of the
/// response.
pub const DECODED_ENTRY_BYTES_MIN: usize = 256;
/// The same for a number in an array.
pub const DECODED_NUMBER_BYTES_MIN: usize = 64;
/// Largest JoinGroup request, unless `message.max.bytes` is larger.
pub const JOIN_GROUP_BYTES_MAX: usize = 4 << 20;
/// The maximum number of duplicate entries in a request that describes groups, offsets, transactions, topics or
/// configs.
pub const REPEATED_RESOURCES_MAX: usize = 32;
/// The maximum number of broker and group configs in one DescribeConfigs response.
pub const DESCRIBED_CONFIGS_MAX: usize = 100_000;
/// A request for more partitions or groups than this counts towards `LARGE_REQUEST_OPS_PER_SHARD_MAX`.
pub const LARGE_REQUEST_OPS: usize = 10_000;
/// The maximum number of partitions and groups of large requests that a shard serves at once.
pub const LARGE_REQUEST_OPS_PER_SHARD_MAX: usize = 150_000;
/// The memory limit for the fetch sessions of a shard's consumers, and separately for those of its followers.
pub const FETCH_SESSION_BYTES_MAX: usize = 48 << 20;
/// The maximum length of a group id, member id, client id or protocol name in a group. Records store them with a 16-bit
/// length, and a member id is longer than the client id in it.
pub const GROUP_TEXT_BYTES_MAX: usize = 16_384;
/// The maximum number of protocols that one member may offer.
pub const GROUP_PROTOCOLS_MAX: usize = 256;
/// The maximum number of members per group, regardless of `group.max.size`.
pub const GROUP_MEMBERS_MAX: usize = 100_000;
/// The maximum number of a group's members that were assigned an id and have not joined yet.
pub const GROUP_PENDING_MEMBERS_MAX: usize = 10_000;
/// The maximum number of groups per partition of `__consumer_offsets`.
pub const GROUPS_PER_PARTITION_MAX: usize = 1_000_000;
/// The maximum number of samples that a rate is averaged over.
pub const RATE_SAMPLES_MAX: i64 = 10_000;
/// The maximum number of observers of the metadata log.
pub const METADATA_OBSERVERS_MAX: usize = 10_000;
/// The maximum number of metadata log fetches that wait for new data.
pub const METADATA_FETCHES_PARKED_MAX: usize = 20_000;
