// What a member sends once a second. crates/console/src/frame.rs describes the fields.

export interface Frame {
  at_ms: number;
  version: string;
  own: string;
  leader: string | null;
  term: number;
  members: Member[];
  findings: Finding[];
  auth_revision: number;
  leaders: { since_ms: number; term: number; leader: string }[];
  traffic: Traffic | null;
  store: {
    revision: number;
    compacted: number;
    keys: number;
    file_bytes: number;
    used_bytes: number;
    quota_bytes: number | null;
  };
  memory: { resident_bytes: number | null; budget_bytes: number; keys_bytes: number };
  disks: { directory: string; free_bytes: number; total_bytes: number }[];
  lease_count: number;
  watcher_count: number;
  alarms: { member: string; kind: string }[];
  repairs: number;
  is_quarantined: boolean;
  /** Only for the role root. */
  details: Details | null;
}

export interface Member {
  id: string;
  name: string;
  client_urls: string[];
  peer_urls: string[];
  is_voter: boolean;
  is_learner: boolean;
  is_connected: boolean;
  status: { role: string; term: number; commit: number; applied: number; lag: number } | null;
  process: { version: string; commit: string; uptime_ms: number; latest: Point | null } | null;
}

export interface Finding {
  is_failure: boolean;
  problem: string;
  remedy: string;
}

/** The figures of a member for one interval of its history. */
export interface Point {
  at_ms: number;
  traffic: Traffic;
  used_bytes: number;
  resident_bytes: number | null;
}

export interface Traffic {
  commits_per_second: number;
  reads: Requests;
  writes: Requests;
}

export interface Requests {
  per_second: number;
  p50_ms: number | null;
  p90_ms: number | null;
  p99_ms: number | null;
}

export interface Details {
  slowest: Slow[];
  leases: { id: string; ttl_seconds: number; keys: number; has_more_keys: boolean }[];
  services: Services;
  damage: { at_ms: number; cause: string }[];
}

export interface Slow {
  request: string;
  age_ms: number;
  took_ms: number;
  stages: [name: string, ms: number][];
  error: string | null;
}

export interface Services {
  count: number;
  listed: { name: string; passing: number; warning: number; critical: number }[];
  failing: {
    instance: string;
    node: string;
    check: string;
    is_critical: boolean;
    output: string;
  }[];
}

/** The name of a member, or its ID if it has none or was removed. */
export function nameOf(frame: Frame, id: string): string {
  return frame.members.find((member) => member.id === id)?.name || id;
}

/** What keeps this member from taking writes, as a title; null if it has a leader. */
export function outage({ findings, leader }: Frame): string | null {
  if (leader !== null) return null;
  return findings.some((it) => it.problem.startsWith("no quorum")) ? "No quorum" : "No leader";
}

/** Also true for every client while authentication is off. */
export function isRoot(frame: Frame): boolean {
  return frame.details !== null;
}
