// The development cluster, with buttons for faults.

import { Badge, Card, ConnectionBadge, Problem } from "../shared/layout";
import { NO_TOKEN, useScenes } from "./api";
import { FaultList, useActions } from "./faults";
import { useRewind } from "./rewind";
import type { Member } from "./scene";
import { ClusterView, Events } from "./view";

export function LivePage() {
  const { line, moving, connection } = useScenes("/api/stream");
  const { scene, isPast, slider } = useRewind(line?.scene);
  const leaders = scene?.members.filter((it) => it.role === "leader") ?? [];
  const leader = leaders.toSorted((a, b) => b.term - a.term)[0];
  return (
    <>
      <div class="title">
        <h1 aria-live="polite">
          {leader ? `${leader.name} leads term ${leader.term}` : scene ? "No leader" : "Playground"}
        </h1>
        {isPast ? (
          <Badge tone="warning">Rewound</Badge>
        ) : (
          <ConnectionBadge connection={connection} />
        )}
        {slider}
      </div>
      <Problem>{connection === "refused" && NO_TOKEN}</Problem>
      {scene && (
        <div class="grid live">
          <Controls members={line?.scene?.members ?? []} />
          <ClusterView scene={scene} moving={isPast ? [] : moving} />
          <Events scene={scene} span={12} />
        </div>
      )}
    </>
  );
}

function Controls({ members }: { members: Member[] }) {
  const { act, outcome } = useActions();
  return (
    <Card title="Faults and proposals" note="These are real processes. Each name opens its console">
      <FaultList members={members} consoleOf={(it) => `${it.client_url}/console`} act={act} />
      <form
        class="row"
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
        <label class="row">
          Value
          <input name="value" defaultValue="hello" />
        </label>
        <label class="row">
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
        {outcome}
      </form>
    </Card>
  );
}
