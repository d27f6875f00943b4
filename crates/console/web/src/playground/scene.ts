// What the playground draws. crates/server/src/dev/scene.rs sends it, and a trace is converted to it.

export interface Scene {
  now_ms: number;
  members: Member[];
  /** The messages since the previous scene. */
  flights: Flight[];
  periods: Period[];
  notes: { at_ms: number; text: string }[];
  /** The index of the entry that a story follows. */
  marked: number | null;
}

export interface Member {
  name: string;
  client_url: string;
  /** A role of Raft, or stopped, paused or starting. */
  role: string;
  seat: "voter" | "learner" | "none";
  /** Messages reach only the members on the same side. */
  side: number;
  delay_ms: number;
  term: number;
  vote: number | null;
  last: number;
  commit: number;
  /** The terms of the entries up to `last`. */
  terms: number[];
  /** Null for a leader, while a story stops the timers, and in a trace. */
  timer: { left_ms: number; whole_ms: number } | null;
  /** Null in a trace. Members are given by their position. */
  details: {
    leader: number | null;
    durable: number;
    applied: number;
    /** On a leader: the last entry that each member is known to have. */
    matched: (number | null)[];
  } | null;
}

export const KINDS = {
  "vote-request": "vote request",
  "vote-granted": "vote",
  "vote-refused": "no vote",
  entries: "entries",
  accepted: "accepted",
  rejected: "rejected",
  heartbeat: "heartbeat",
  other: "other",
};

/** A message. Members are given by their position. */
export interface Flight {
  from: number;
  to: number;
  kind: keyof typeof KINDS;
  term: number;
  delay_ms: number;
  is_lost: boolean;
}

/** A member has this role and term until its next period. */
export interface Period {
  at_ms: number;
  member: number;
  role: string;
  term: number;
}

export function isDown(role: string): boolean {
  return ["stopped", "paused", "starting"].includes(role);
}

export function roleOf({ role, seat }: Member): string {
  if (seat === "none") return "not a member";
  return seat === "learner" && !isDown(role) ? "learner" : role;
}

/** crates/server/src/dev/sql/report.rs sends it. Nodes are given by their position. */
export interface DatabaseScene {
  now_ms: number;
  nodes: SqlNode[];
  ranges: Range[];
  /** Why the ranges could not be read. They are then the last known ones. */
  problem: string | null;
  notes: Scene["notes"];
  /** What the database has answered to a story. */
  answers: Scene["notes"];
}

export interface SqlNode {
  name: string;
  zone: string;
  console: string;
  /** The state of its process: running, starting, paused, stopped or removed. */
  role: string;
  /** Its state in `quorate.nodes`. */
  reported: string | null;
  side: number;
  delay_ms: number;
}

export interface Range {
  id: string;
  table: string;
  replicas: number[];
  learners: number[];
  leader: number | null;
  bytes: number;
  health: string;
}
