// What a node sends each second. The crate sql-console builds it.

export const HEALTHS = ["unavailable", "under-replicated", "misplaced", "healthy"] as const;
export type Health = (typeof HEALTHS)[number];

export interface Frame {
  user: string;
  /** The node that serves this page. */
  own: number;
  databases: string[];
  /** The numbers of ranges. */
  health: Record<Health, number>;
  /** Only for members of pg_monitor. */
  cluster?: Cluster;
  /** The new and the changed ones. This and the following come only for their page. */
  points?: Point[];
  ranges?: Ranges;
  activity?: Activity;
}

export interface Cluster {
  nodes: ClusterNode[];
  format_level: number;
  /** The size of one replica of all ranges. */
  bytes: number;
  dead_after_ms: number;
  moves: Move[];
  troubles: Record<"unavailable" | "under-replicated", Trouble>;
  obstacles: { reason: string; ranges: number }[];
}

export interface Trouble {
  contents: string;
  /** The nodes of those ranges that do not answer. */
  missing: number[];
}

export interface ClusterNode {
  id: number;
  address: string;
  zone: string;
  state: string;
  replicas: number;
  leaders: number;
  bytes: number;
  /** Null if it has not answered. */
  report: {
    version: string;
    /** The highest format level of its program. */
    known_level: number;
    /** Lower while the operator holds the level. */
    offered_level: number;
    uptime_ms: number;
    disk_bytes: number;
    free_bytes: number | null;
  } | null;
}

export interface Move {
  range: number;
  contents: string;
  action: "move" | "add" | "remove" | "lead" | "split" | "merge";
  from: number | null;
  to: number | null;
  bytes: number | null;
}

/** Rates per second, and percentiles in milliseconds. */
export type Point = Record<"at_ms" | "reads" | "writes" | "others" | "errors", number> &
  Record<"p50" | "p90" | "p99", number | null>;

export interface Ranges {
  tables: TableTotals[];
  table_count: number;
  table: TableTotals | null;
  rule: { replicas: number; zones: string[]; leader_zone: string | null };
  count: number;
  page: number;
  page_size: number;
  rows: Range[];
}

export interface TableTotals {
  oid: number;
  name: string;
  /** Its database and schema. */
  place: string;
  health: Health;
  ranges: number;
  bytes: number;
}

export interface Range {
  /** Null if none of its nodes answers. */
  id: number | null;
  health: Health;
  contents: string;
  /** Only for members of pg_read_all_data. */
  start_key: string | null;
  voters: number[];
  learners: number[];
  leader: number | null;
  bytes: number | null;
  /** What DROP, TRUNCATE and rewrites have left in it. */
  dropped: { bytes: number; kept_until_ms: number } | null;
  requests_per_second: number | null;
}

export interface Activity {
  session_count: number;
  wait_count: number;
  waits: { waiter: Session; lock: string; blockers: Session[] }[];
  running: Session[];
}

export interface Statement {
  /** Null if the user may not see it. */
  text: string | null;
  user: string | null;
  database: string | null;
}

export interface Session extends Statement {
  pid: number;
  application: string;
  state: string | null;
  for_ms: number | null;
}
