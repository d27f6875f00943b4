// Reads the file of `quorate-simulate --seed N --trace FILE`.
// crates/simulator/design/simulator.md describes its lines.

import type { Flight, Member, Period, Scene } from "./scene";

export const TRACE_BYTES_MAX = 64 << 20;
const MEMBERS_MAX = 16;

/** One line, with the state after it. States share everything that did not change. */
export interface Moment {
  at_ms: number;
  text: string;
  members: Member[];
  /** The number of periods that have begun. */
  periods: number;
  message?: { flight: Flight; hasArrived: boolean };
  /** A fault, or a change of a role. */
  isMilestone: boolean;
}

export interface Trace {
  seed: string;
  moments: Moment[];
  periods: Period[];
}

const MESSAGE = /^(n\d+) (->|<-) (n\d+) T(\d+) (.*)/;
const KINDS: [RegExp, Flight["kind"]][] = [
  [/^(Pre)?VoteAnswer.* yes$/, "vote-granted"],
  [/^(Pre)?VoteAnswer/, "vote-refused"],
  [/^(Pre)?Vote/, "vote-request"],
  [/^Heartbeat|^Append .*\[\]/, "heartbeat"],
  [/^AppendAnswer .* matched/, "accepted"],
  [/^AppendAnswer/, "rejected"],
  [/^Append/, "entries"],
];

/** Lines about one member, without its name, and what they change. */
const CHANGES: [RegExp, (found: string[], member: Member) => Partial<Member>][] = [
  [
    /^is (\w+) of T(\d+),/,
    ([, role = "", term]) => ({
      role: role.replace("Pre", "pre-").toLowerCase(),
      term: Number(term),
    }),
  ],
  [
    /^has terms \[([\d, ]*)\] up to (\d+), commit (\d+)$/,
    ([, terms = "", last, commit]) => ({
      terms: numbers(terms),
      last: Number(last),
      commit: Number(commit),
    }),
  ],
  [/^(dies|stops|exits)\b/, () => ({ role: "stopped" })],
  [/^has lost its disk/, () => ({ terms: [], last: 0, commit: 0 })],
  [/^was removed/, () => ({ seat: "none" })],
  [
    /^has version \d+: (\{.*\} \{.*\}) (\{.*\})$/,
    ([, voters = "", learners = ""], { name }) => {
      const has = (list: string) => numbers(list).includes(Number(name.slice(1)));
      return { seat: has(voters) ? "voter" : has(learners) ? "learner" : "none" };
    },
  ],
];

function numbers(text: string): number[] {
  return (text.match(/\d+/g) ?? []).map(Number);
}

function newMember(name: string): Member {
  const log = { last: 0, commit: 0, terms: [] };
  return {
    name,
    client_url: "",
    role: "stopped",
    seat: "voter",
    side: 0,
    delay_ms: 0,
    term: 0,
    vote: null,
    timer: null,
    details: null,
    ...log,
  };
}

/** Throws if the file is not a trace. */
export function parseTrace(file: string): Trace {
  // The report of a violation can continue on lines without a time.
  const [head = "", ...lines] = file.trimEnd().split(/\r?\n(?=t=\d+ )/);
  const [, seed, count] = /^t=0 Options \{ seed: (\d+),.*? members: (\d+),/.exec(head) ?? [];
  if (!seed || Number(count) > MEMBERS_MAX || lines.length === 0) {
    throw new Error("this file is not a trace of quorate-simulate");
  }
  let members = Array.from({ length: Number(count) }, (_, at) => newMember(`n${at + 1}`));
  const periods: Period[] = [];
  const moments = lines.map((line): Moment => {
    const [, time, text = ""] = /^t=(\d+) (.*)$/s.exec(line) ?? [];
    const [at_ms, before, begun] = [Number(time), members, periods.length];
    const message = messageOf(text, members);
    if (!message) members = after(text, members);
    members.forEach(({ role, term }, member) => {
      if (role !== before[member]?.role || term !== before[member]?.term)
        periods.push({ at_ms, member, role, term });
    });
    const isMilestone =
      periods.length > begun || /^(fault|partitions|the partition|VIOLATION)/.test(text);
    return { at_ms, text, members, periods: periods.length, message, isMilestone };
  });
  return { seed, moments, periods };
}

function messageOf(text: string, members: Member[]): Moment["message"] {
  const [, own, arrow, other, term, content = ""] = MESSAGE.exec(text) ?? [];
  const [a = -1, b = -1] = [own, other].map((name) => members.findIndex((it) => it.name === name));
  if (a < 0 || b < 0) return undefined;
  const hasArrived = arrow === "<-";
  const [from, to] = hasArrived ? [b, a] : [a, b];
  const kind = KINDS.find(([pattern]) => pattern.test(content))?.[1] ?? "other";
  return {
    flight: { from, to, kind, term: Number(term), delay_ms: 0, is_lost: false },
    hasArrived,
  };
}

function after(text: string, members: Member[]): Member[] {
  if (/^(partitions:|the partition ends|all faults are over)/.test(text)) {
    const sides = sidesOf(text, members);
    return members.map((member, at) => ({ ...member, side: Number(sides[at] ?? false) }));
  }
  const [, name = "", rest = ""] = /^(n\d+) (.*)/.exec(text) ?? [];
  const replaced = /^takes the place of (n\d+)/.exec(rest)?.[1];
  if (replaced)
    return members.map((it) => (it.name === replaced ? { ...newMember(name), side: it.side } : it));
  for (const [pattern, change] of CHANGES) {
    const found = pattern.exec(rest);
    if (found)
      return members.map((it) => (it.name === name ? { ...it, ...change(found, it) } : it));
  }
  return members;
}

/** Partitions in one direction, or with a bridge, have no two sides. They appear only as text. */
function sidesOf(text: string, members: Member[]): boolean[] {
  const alone = / alone: (n\d+) /.exec(text)?.[1];
  if (alone) return members.map((member) => member.name === alone);
  const halves = /two groups: .*\[(.*)\]/.exec(text)?.[1];
  return halves?.split(", ").map((side) => side === "true") ?? [];
}

export function sceneAt(trace: Trace, { at_ms, members, periods }: Moment): Scene {
  return {
    now_ms: at_ms,
    members,
    flights: [],
    periods: trace.periods.slice(0, periods),
    notes: [],
    marked: null,
  };
}
