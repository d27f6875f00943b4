// Lock waits and open work on all nodes.

import { ActionButton } from "../console/actions";
import { age, counted, duration } from "../shared/format";
import { Badge, Card, Table } from "../shared/layout";
import { endSession } from "./actions";
import type { Activity, Session } from "./frame";

export function ActivityPage({ activity, database }: { activity: Activity; database: string }) {
  const end = (session: Session) => (
    <ActionButton
      key={session.pid}
      about={`session ${session.pid}`}
      action={() => endSession(database, session)}
    >
      End
    </ActionButton>
  );
  const waiting = new Set(activity.waits.map((it) => it.waiter.pid));
  const blocker = (it: Session) => (
    <div key={it.pid} class="blocker">
      <Text of={it} />
      {waiting.has(it.pid) ? (
        <Badge tone="plain">waits too</Badge>
      ) : (
        it.state && <Badge tone="warning">{it.state}</Badge>
      )}
      {end(it)}
    </div>
  );
  const waits = activity.waits.map(({ waiter, lock, blockers }) => [
    <Text key="waiter" of={waiter} />,
    <span key="lock" class="text">
      {lock}
    </span>,
    blockers.map(blocker),
    time(waiter),
  ]);
  const running = activity.running.map((it) => [
    <Text key="text" of={it} />,
    <span key="application" class="text">
      {it.application || "–"}
    </span>,
    <Badge key="state" tone={it.state === "active" ? "good" : "warning"}>
      {it.state}
    </Badge>,
    time(it),
    end(it),
  ]);
  return (
    <>
      <div class="title">
        <h1>{counted(activity.session_count, "session")}</h1>
        {activity.wait_count > 0 && (
          <Badge tone="warning">{counted(activity.wait_count, "lock wait")}</Badge>
        )}
      </div>
      <Card title="Lock waits" note="Who blocks whom">
        <Table
          label="lock waits"
          columns={["Statement", "Waits for", "Blocked by", "#Running for"]}
          rows={waits}
          empty="No session waits for a lock."
          isWide
        />
      </Card>
      <Card title="Open statements and transactions" note="The oldest first">
        <Table
          label="sessions"
          columns={["Latest statement", "Application", "State", "#For", "#Session"]}
          rows={running}
          empty="All sessions that you may see are idle."
          isWide
        />
      </Card>
    </>
  );
}

function Text({ of }: { of: Session }) {
  return (
    <span class="lines text">
      {of.text === null ? (
        <i class="quiet">hidden: insufficient privilege</i>
      ) : (
        <code class="clamped" title={of.text}>
          {of.text}
        </code>
      )}
      <small class="quiet">
        {of.user ?? "a dropped role"} in {of.database ?? "a dropped database"}, pid {of.pid}
      </small>
    </span>
  );
}

function time({ for_ms }: Session): string {
  return for_ms !== null && for_ms > 120_000 ? age(for_ms) : duration(for_ms);
}
