// The buttons for faults, for members and SQL nodes alike.

import { useState } from "preact/hooks";
import { post, type Reply } from "./api";
import type { Member } from "./scene";

/** Slow enough to see, and fast enough to keep a leader. */
const DELAY_MS = 200;

type Act = (action: object) => void;

type Process = Pick<Member, "name" | "role" | "side" | "delay_ms">;

/** Returns a function that sends an action, and an element with its result. */
export function useActions() {
  const [reply, setReply] = useState<Reply>();
  const act: Act = (action) => {
    setReply(undefined);
    void post("/api/action", action).then(setReply);
  };
  const outcome = (
    <p role="status" class={reply?.is_done === false ? "problem" : "quiet outcome"}>
      {reply?.message}
    </p>
  );
  return { act, outcome };
}

interface ListProps<T> {
  members: T[];
  consoleOf: (member: T) => string;
  act: Act;
}

export function FaultList<T extends Process>({ members, consoleOf, act }: ListProps<T>) {
  return (
    <ul class="faults">
      {members.map((member) => (
        <li key={member.name} class="row">
          <a href={consoleOf(member)} title={`The console of ${member.name}`}>
            {member.name}
          </a>
          <Faults member={member} members={members} act={act} />
        </li>
      ))}
    </ul>
  );
}

function Faults({ member, members, act }: { member: Process; members: Process[]; act: Act }) {
  const { name, role, side, delay_ms } = member;
  const apart = members.filter((it) => (it.side !== 0) !== (it === member)).map((it) => it.name);
  const toggles: [label: string, undo: string, isOn: boolean, on: object, off: object][] = [
    [
      "Stop",
      "Start",
      role === "stopped",
      { action: "stop", member: name },
      { action: "start", member: name },
    ],
    [
      "Pause",
      "Resume",
      role === "paused",
      { action: "pause", member: name },
      { action: "start", member: name },
    ],
    [
      "Partition",
      "Rejoin",
      side !== 0,
      { action: "partition", members: apart },
      apart.length > 0 ? { action: "partition", members: apart } : { action: "reconnect" },
    ],
    [
      "Slow down",
      "Speed up",
      delay_ms > 0,
      { action: "slow", member: name, delay_ms: DELAY_MS },
      { action: "slow", member: name, delay_ms: 0 },
    ],
  ];
  return (
    <span class="row">
      {toggles.map(([label, undo, isOn, on, off]) => (
        <button
          key={label}
          type="button"
          aria-label={`${isOn ? undo : label} ${name}`}
          class={isOn ? "on" : undefined}
          onClick={() => act(isOn ? off : on)}
        >
          {isOn ? undo : label}
        </button>
      ))}
    </span>
  );
}
