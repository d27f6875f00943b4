// The slowest recent requests, each with the time of its stages.

import { count, duration } from "../shared/format";
import { Badge, Card, Table } from "../shared/layout";
import type { Slow } from "./frame";

export function Slowest({ requests }: { requests: Slow[] | undefined }) {
  const rows = (requests ?? []).map((slow) => [
    <span key="request" class="text request">
      <code>{slow.request}</code> {slow.error && <Badge tone="bad">{slow.error}</Badge>}
    </span>,
    <Stages key="stages" slow={slow} />,
    duration(slow.took_ms),
    `${count(slow.age_ms / 1000)} s ago`,
  ]);
  const empty = requests ? "No recent requests." : "Only the role root sees requests.";
  return (
    <Card title="Slowest requests" note="On this member, in the last five minutes">
      <Table
        label="requests"
        columns={["Request", "Stages", "#Duration", "#Ended"]}
        rows={rows}
        empty={empty}
        isWide
      />
    </Card>
  );
}

function Stages({ slow: { stages, took_ms } }: { slow: Slow }) {
  return (
    <>
      <span class="stages" aria-hidden="true">
        {stages.map(([name, ms], stage) => (
          <i key={name} class={`series-${stage}`} style={{ flexGrow: ms / took_ms }} />
        ))}
      </span>
      <small class="quiet">
        {stages.map(([name, ms]) => `${name} ${duration(ms)}`).join(" · ")}
      </small>
    </>
  );
}
