// The responses of the JSON API, and the types that the pages share. Only the type checker reads this file.

/** A 64-bit integer: a string if a number would round it. */
type Int64 = number | string;
type Child = Node | string | number | null | undefined | false | Child[];
type Attributes = Record<string, string | number | boolean | null | undefined | ((event: Event) => unknown)>;
type Query = Record<string, string | number | boolean | null | undefined>;
type Tone = "good" | "warn" | "bad" | "info" | "plain";
type Column<Row> = [title: string, cell: (row: Row) => Child, style?: string];
type Paged = { total: number; warnings?: string[] };

interface Session {
  access: "anonymous" | "sign-in" | "key";
  mechanisms: string[];
  read_only: boolean;
  signed_in: boolean;
  problem?: string;
  user: string | null;
}

/** The page that is shown. Its signal aborts when the user leaves it. */
interface Page {
  signal: AbortSignal;
  query: URLSearchParams;
  session: Session;
}

interface Partition {
  partition: number;
  leader: number | null;
  replicas: number[];
  isr: number[];
  start_offset?: Int64 | null;
  end_offset?: Int64 | null;
  size_bytes?: number | null;
  tiering?: { local_start_offset: Int64 | null; last_tiered_offset: Int64 | null; upload_lag: Int64 };
}

interface TopicSummary {
  topic: string;
  internal: boolean;
  partition_count: number;
  replication_factor: number | null;
  under_replicated: number;
  offline: number;
  records: Int64 | null;
  size_bytes: number | null;
  skew: number | null;
}

interface Topic extends TopicSummary {
  partitions: Partition[];
  tiered: boolean;
  upload_lag: Int64 | null;
}

interface Config {
  name: string;
  value: string | null;
  source: string;
  read_only: boolean;
  destructive?: boolean;
  sensitive?: boolean;
  documentation: string | null;
}

interface Broker {
  id: number;
  state: string;
  condition: string | null;
  condition_detail: string | null;
  software: string | null;
  address: string | null;
  rack: string | null;
  replicas: number;
  leaders: number;
  out_of_sync: number;
  disks: { path: string; online: boolean; size_bytes: number; total_bytes: number | null; free_bytes: number | null }[];
}

interface Overview {
  cluster: string;
  controller: number | null;
  local_broker: number | null;
  may_describe_cluster: boolean;
  topics: number;
  partitions: { total: number; under_replicated: number; under_min_isr: number; offline: number };
  findings: { severity: "problem" | "warning"; title: string; cause: string; effects: string[]; remedy: string }[];
  brokers: Broker[];
  quorum: {
    epoch: number;
    high_watermark: Int64;
    nodes: { id: number; role: string; lag: number | null; silent: boolean }[];
  } | null;
  placement: { topic: string; partition_count: number; partitions: Partition[] }[];
  upgrade: { level: number | null; target: number; blocker: string | null } | null;
  migration: { vltava: number; kafka: number } | null;
}

interface Tiering extends Paged {
  upload_lag: Int64 | null;
  topics: { topic: string; upload_lag: Int64 | null }[];
}

type Bucket = { below_us: number | null; count: number };

interface Sample {
  time: number;
  partitions: number;
  end_offset_sum: Int64;
  round_trips: { broker: number; ms: number | null }[];
  local: { broker: number; bytes_in: number; bytes_out: number; produce_latency: Bucket[] } | null;
}

type Decoded = { size: number; truncated: boolean; text: string };
type Payload = {
  size: number;
  truncated: boolean;
  text?: string;
  base64?: string;
  /** A GUID is a string. */
  schema_id?: number | string;
  decoded?: Decoded;
  decode_error?: string;
} | null;
type Location64 = { topic: string; partition: number | string; offset: Int64 };

interface KafkaRecord {
  partition: number;
  offset: Int64;
  timestamp: Int64;
  key: Payload;
  value: Payload;
  header_count: number;
  headers: { name: string; value: Payload }[];
}

type StreamEvent =
  | ({ type: "record" } & KafkaRecord)
  | { type: "progress"; records: number; bytes: number; remaining: Int64 }
  | { type: "start"; cursor: string | null }
  | { type: "end"; cursor: string | null; timed_out: boolean }
  | { type: "skipped"; records: number }
  | { type: "undecoded"; records: number; reasons: { reason: string; records: number }[] }
  | { type: "warning"; warning: string }
  | { type: "error"; status: number; error: string };

type SchemaFormat = "AVRO" | "PROTOBUF" | "JSON";
type SubjectSummary = { subject: string; format: SchemaFormat | null; version: number | null; id: number | null };
type Verdict = { compatible: boolean; reasons: string[] };

interface Schema {
  format: SchemaFormat;
  schema: string;
  references: { name: string; subject: string; version: number }[];
}

interface Subject extends Schema {
  subject: string;
  version: number;
  id: number;
  versions: number[];
  compatibility: string | null;
  compatibility_inherited: boolean | null;
}

interface SchemaDifference {
  from: number;
  to: number;
  added: number;
  removed: number;
  truncated: boolean;
  lines: ({ change: "same" | "added" | "removed"; text: string } | { change: "skipped"; lines: number })[];
}

interface GroupSummary {
  group: string;
  type: string;
  state: string;
  lag: Int64 | null;
  lag_complete: boolean;
  topic_count: number;
  topics: string[];
}

interface Member {
  member: string;
  instance: string | null;
  client: string;
  host: string;
  assignment: { topic: string; partitions: number[] }[];
  tasks: { active: string[]; standby: string[] } | null;
}

interface Group {
  group: string;
  type: string;
  state: string;
  assignor: string;
  time: number;
  lag: Int64 | null;
  lag_complete: boolean;
  uncommitted_records: Int64 | null;
  lag_seconds: number | null;
  topics: string[];
  member_count: number;
  members: Member[];
  partition_count: number;
  partitions: {
    topic: string;
    partition: number;
    offset: Int64 | null;
    end_offset: Int64 | null;
    lag: Int64 | null;
    lag_seconds: number | null;
    clients: string[];
  }[];
}

interface ResetPlan {
  member_count: number;
  offsets: { topic: string; partition: number; from: Int64 | null; to: Int64; lag: Int64; clamped: boolean }[];
}

interface DeadLetters {
  topic: string;
  more: boolean;
  letters: (KafkaRecord & {
    topic: string;
    status: string;
    source: Location64 | null;
    delivery_count: number | null;
    error: string | null;
  })[];
}

interface Job {
  id: number;
  subject: string;
  title: string;
  state: "running" | "done" | "failed" | "stopped";
  result: string | null;
  progress: { position: number; total: number | null; unit: string; message: string };
  warnings: string[];
}

interface MirrorLink {
  link: string;
  source: string | null;
  state: string;
  lag_ms: number | null;
  lag_offsets: Int64 | null;
  remaining_ms: number | null;
  safe_point_age_ms: number | null;
  delayed_by: string | null;
  bytes_per_second: number;
  refusal: string | null;
  problems: string[];
  notes: string[];
  topic_count: number;
  topics: { topic: string; phase: string; partitions: number; lag_ms: number | null; lag_offsets: Int64 | null }[];
}

interface Transaction {
  id: string;
  state: string;
  producer_id: Int64;
  client: string | null;
  timeout_ms: number | null;
  age_ms: number | null;
  partition_count: number;
  partitions: string[];
}

type Acl = Record<
  "principal" | "host" | "operation" | "permission" | "resource_type" | "resource_name" | "pattern_type",
  string
>;
type Quota = { entity: Record<string, string | null>; limits: Record<string, number> };
interface Reassignment {
  topic: string;
  partition: number;
  replicas: number[];
  adding: number[];
  removing: number[];
  bytes_left: number | null;
  seconds_left: number | null;
}

interface StopCheck {
  can_stop: boolean;
  reasons: { kind: string; reason: string; temporary: boolean }[];
}

interface ReassignmentPlan extends Paged {
  title: string;
  moves: { topic: string; partition: number; from: number[]; to: number[]; bytes: number; reasons: string[] }[];
  elections: number;
  bytes: number;
  estimated_seconds: number;
  notes: string[];
}

type UsageRate = "bytes_in" | "bytes_out" | "requests" | "errors" | "throttle_ms" | "new_connections" | "producer_ids";
type UsageRow = Record<`${UsageRate}_per_second` | "open_connections" | "evicted_connections", number> &
  Record<"name" | "user" | "client_id" | "address", string | null> & { kind: "named" | "other" | "nodes" };
interface Usage {
  by: string;
  window_ms: number;
  brokers: number[];
  rows: UsageRow[];
  racks: {
    flow: "produce" | "replicate" | "consume";
    same_rack_bytes_per_second: number;
    cross_rack_bytes_per_second: number;
    unknown_bytes_per_second: number;
  }[];
}
