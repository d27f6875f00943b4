// The development cluster, with buttons for faults.

import { useState } from "preact/hooks";
import { Card, ConnectionBadge, Problem, Table } from "../shared/layout";
import { NO_TOKEN, post, type Reply, useScenes } from "./api";
import type { Member } from "./scene";
import { ClusterView, Events } from "./view";

/** Slow enough to see, and fast enough to keep a leader. */
const DELAY_MS = 200;

type Act = (action: object) => void;

export function LivePage() {
  const { line, moving, connection } = useScenes("/api/stream");
  const scene = line?.scene;
  const leaders = scene?.members.filter((it) => it.role === "leader") ?? [];
  const leader = leaders.toSorted((a, b) => b.term - a.term)[0];
  return (
    <>
      <div class="title">
        <h1 aria-live="polite">
          {leader ? `${leader.name} leads term ${leader.term}` : scene ? "No leader" : "Playground"}
        </h1>
        <ConnectionBadge connection={connection} />
        <p class="quiet">These are the real processes of your development cluster.</p>
      </div>
      <Problem>{connection === "refused" && NO_TOKEN}</Problem>
      {scene && (
        <div class="grid">
          <ClusterView scene={scene} moving={moving} />
          <Controls members={scene.members} />
          <Events scene={scene} span={4} />
        </div>
      )}
    </>
  );
}

function Controls({ members }: { members: Member[] }) {
  const [reply, setReply] = useState<Reply>();
  const act: Act = (action) => {
    setReply(undefined);
    void post("/api/action", action).then(setReply);
  };
  const rows = members.map((member) => [
    <a key="name" href={`${member.client_url}/console`} title={`The console of ${member.name}`}>
      {member.name}
    </a>,
    <Faults key="faults" member={member} members={members} act={act} />,
  ]);
  return (
    <Card title="Faults and proposals" span={8}>
      <Table label="members" columns={["Console", "Faults"]} rows={rows} />
      <form
        class="fields"
        onSubmit={(event) => {
          event.preventDefault();
          const fields = new FormData(event.currentTarget);
          act({
            action: "propose",
            value: fields.get("value"),
            member: fields.get("member") || null,
          });
        }}
      >
        <label>
          Value
          <input name="value" defaultValue="hello" />
        </label>
        <label>
          Send to
          <select name="member">
            <option value="">the leader</option>
            {members.map(({ name }) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
        <button type="submit" class="primary">
          Propose
        </button>
        <button type="button" onClick={() => act({ action: "heal" })}>
          Heal everything
        </button>
      </form>
      <p role="status" class={reply?.is_done === false ? "problem" : "quiet outcome"}>
        {reply?.message}
      </p>
    </Card>
  );
}

function Faults({ member, members, act }: { member: Member; members: Member[]; act: Act }) {
  const { name, role, side, delay_ms } = member;
  const apart = members.filter((it) => (it.side !== 0) !== (it === member)).map((it) => it.name);
  const toggles: [label: string, isOn: boolean, on: object, off: object][] = [
    [
      "Stop",
      role === "stopped",
      { action: "stop", member: name },
      { action: "start", member: name },
    ],
    [
      "Pause",
      role === "paused",
      { action: "pause", member: name },
      { action: "start", member: name },
    ],
    [
      "Partition",
      side !== 0,
      { action: "partition", members: apart },
      apart.length > 0 ? { action: "partition", members: apart } : { action: "reconnect" },
    ],
    [
      "Slow down",
      delay_ms > 0,
      { action: "slow", member: name, delay_ms: DELAY_MS },
      { action: "slow", member: name, delay_ms: 0 },
    ],
  ];
  return (
    <span class="row">
      {toggles.map(([label, isOn, on, off]) => (
        <button
          key={label}
          type="button"
          aria-label={`${label} ${name}`}
          aria-pressed={isOn}
          onClick={() => act(isOn ? off : on)}
        >
          {label}
        </button>
      ))}
    </span>
  );
}
