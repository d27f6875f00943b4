// Members on a circle, the links between them, and messages on their way.

import { Card, termClass } from "../shared/layout";
import { type Flight, isDown, KINDS, type Member, roleOf } from "./scene";

const [WIDTH, HEIGHT] = [440, 340];
/** Each direction of a link has its own lane, this far from the middle. */
const LANE = 6;

/** A message that is being animated. */
export interface Moving {
  flight: Flight;
  id: number;
  ms: number;
  ends: number;
}

/** A message that stands still, at a share of its way. */
export interface Standing {
  flight: Flight;
  share: number;
}

type Point = [x: number, y: number];

function place(member: number, count: number): Point {
  if (count === 1) return [WIDTH / 2, HEIGHT / 2];
  // An even number is turned, so that no link runs through a label.
  const angle = (2 * Math.PI * (member - (count % 2 ? 0 : 0.5))) / count;
  const [radius, middle] = count === 3 ? [132, 198] : [116, count % 2 ? 180 : 170];
  return [WIDTH / 2 + 1.3 * radius * Math.sin(angle), middle - radius * Math.cos(angle)];
}

/** The point at a share of a message's way, from the edge of one member to that of the other. */
function along({ from, to }: Flight, count: number, share: number): Point {
  const [[x1, y1], [x2, y2]] = [place(from, count), place(to, count)];
  const length = Math.hypot(x2 - x1, y2 - y1) || 1;
  const [dx, dy] = [(x2 - x1) / length, (y2 - y1) / length];
  const way = radiusOf(count) + (length - 2 * radiusOf(count)) * share;
  return [x1 + dx * way - dy * LANE, y1 + dy * way + dx * LANE];
}

function radiusOf(count: number): number {
  return count > 6 ? 21 : 28;
}

interface NetworkProps {
  members: Member[];
  moving?: Moving[];
  standing?: Standing;
  span: 4 | 5;
  /** The position of the member whose state is shown. */
  chosen: number | null;
  choose: (member: number | null) => void;
}

export function Network({ members, moving = [], standing, span, chosen, choose }: NetworkProps) {
  const count = members.length;
  return (
    <Card title="Messages" span={span} note="Click a member for its state">
      <svg class="network" viewBox={`0 0 ${WIDTH} ${HEIGHT}`}>
        <title>The members and their messages</title>
        {members.flatMap((one, a) =>
          members.slice(0, a).map((other, b) => {
            const [[x1, y1], [x2, y2]] = [place(a, count), place(b, count)];
            const state =
              one.side !== other.side ? "cut" : one.delay_ms + other.delay_ms > 0 ? "slow" : "";
            const exists = one.seat !== "none" && other.seat !== "none";
            return (
              exists && <line key={`${a}-${b}`} class={`link ${state}`} {...{ x1, y1, x2, y2 }} />
            );
          }),
        )}
        {moving.map(({ flight, id, ms }) => {
          const [[x1, y1], [x2, y2]] = [
            along(flight, count, 0),
            along(flight, count, flight.is_lost ? 0.5 : 1),
          ];
          const [from, to] = [`${x1}px ${y1}px`, `${x2}px ${y2}px`];
          return (
            <g
              key={id}
              class={flight.is_lost ? "flight lost" : "flight"}
              style={{ "--from": from, "--to": to, "--time": `${ms}ms` }}
            >
              <Glyph kind={flight.kind} term={flight.term} />
            </g>
          );
        })}
        {standing && <StandingMessage standing={standing} count={count} />}
        {members.map((member, position) => (
          <Node
            key={member.name}
            member={member}
            members={members}
            at={place(position, count)}
            isChosen={position === chosen}
            onClick={() => choose(position === chosen ? null : position)}
          />
        ))}
      </svg>
      <Legend members={members} />
    </Card>
  );
}

function Legend({ members }: { members: Member[] }) {
  return (
    <ul class="legend">
      {Object.entries(KINDS).map(([kind, name]) => (
        <li key={kind}>
          <svg viewBox="-9 -9 18 18" width="16" height="16" aria-hidden="true">
            <Glyph kind={kind} term={1} />
          </svg>
          {name}
        </li>
      ))}
      {members.some((it) => it.timer) && (
        <li>
          <svg viewBox="-9 -9 18 18" width="16" height="16" aria-hidden="true">
            <Timer radius={6} share={0.7} />
          </svg>
          election timer
        </li>
      )}
    </ul>
  );
}

function StandingMessage({
  standing: { flight, share },
  count,
}: {
  standing: Standing;
  count: number;
}) {
  const [[x1, y1], [x2, y2]] = [along(flight, count, 0), along(flight, count, share)];
  return (
    <g class="standing">
      <line {...{ x1, y1, x2, y2 }} />
      <g transform={`translate(${x2} ${y2}) scale(1.3)`}>
        <Glyph kind={flight.kind} term={flight.term} />
      </g>
    </g>
  );
}

/** Kinds differ in shape as well as in colour. */
function Glyph({ kind, term }: { kind: string; term: number }) {
  if (kind === "entries")
    return (
      <rect
        class={`glyph entries ${termClass(term)}`}
        x="-6"
        y="-6"
        width="12"
        height="12"
        rx="3"
      />
    );
  const paths: Record<string, string> = {
    "vote-request": "M0-7 7 0 0 7-7 0z",
    "vote-granted": "M0-6 6 5H-6z",
    "vote-refused": "M0 6 6-5H-6z",
    accepted: "M-5 0-1 4 5-4",
    rejected: "M-4-4 4 4M4-4-4 4",
  };
  const path = paths[kind];
  return path ? (
    <path class={`glyph ${kind}`} d={path} />
  ) : (
    <circle class={`glyph ${kind}`} r="3" />
  );
}

/** An arc that shrinks until the election. */
function Timer({ radius, share }: { radius: number; share: number }) {
  return <circle class="timer" r={radius} pathLength={1} style={{ strokeDashoffset: 1 - share }} />;
}

interface NodeProps {
  member: Member;
  members: Member[];
  at: Point;
  isChosen: boolean;
  onClick: () => void;
}

function Node({ member, members, at: [x, y], isChosen, onClick }: NodeProps) {
  const radius = radiusOf(members.length);
  const isOut = isDown(member.role) || member.seat === "none";
  const vote = member.vote === null ? undefined : members[member.vote];
  const isUndecided =
    !isOut && members.every((it) => it.role !== "leader" || it.term < member.term);
  const label = isUndecided && vote && vote !== member ? `voted for ${vote.name}` : roleOf(member);
  const { timer } = member;
  return (
    // biome-ignore lint/a11y/useSemanticElements: SVG has no buttons
    <g
      role="button"
      tabindex={0}
      aria-expanded={isChosen}
      onClick={onClick}
      onKeyDown={(event) => {
        if (event.key !== "Enter" && event.key !== " ") return;
        event.preventDefault();
        onClick();
      }}
      class={`node ${isOut ? "out" : member.role} ${termClass(member.term)}`}
      transform={`translate(${x} ${y})`}
    >
      <circle class="halo" r={radius + 10} />
      <circle class="body" r={radius} />
      {timer && <Timer radius={radius + 6} share={timer.left_ms / (timer.whole_ms || 1)} />}
      <text class="name" y="-1">
        {member.name}
      </text>
      <text class="term" y="13">
        term {member.term}
      </text>
      <text class="role" y={y < HEIGHT / 2 ? -radius - 14 : radius + 23}>
        {label}
      </text>
    </g>
  );
}
