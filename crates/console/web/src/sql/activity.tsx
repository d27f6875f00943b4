// Lock waits, open work and slow statements on all nodes.

import { age, count, counted, duration } from "../shared/format";
import { Badge, Card, Table } from "../shared/layout";
import type { Activity, Session, Statement } from "./frame";

export function ActivityPage({ activity }: { activity: Activity }) {
  const waits = activity.waits.map(({ waiter, lock, blockers }) => [
    <Text key="waiter" of={waiter} />,
    <span key="lock" class="text">
      {lock}
    </span>,
    blockers.map((it) => <Text key={it.pid} of={it} />),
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
  ]);
  const slowest = activity.slowest.map((it) => [
    <Text key="text" of={it} />,
    count(it.calls),
    count(it.rows),
    duration(it.mean_ms),
    duration(it.max_ms),
  ]);
  return (
    <>
      <div class="title">
        <h1>{counted(activity.session_count, "session")}</h1>
        {activity.wait_count > 0 && (
          <Badge tone="warning">{counted(activity.wait_count, "lock wait")}</Badge>
        )}
      </div>
      <Card title="Lock waits" note="pg_terminate_backend(pid) ends a session">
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
          columns={["Latest statement", "Application", "State", "#For"]}
          rows={running}
          empty="All sessions that you may see are idle."
          isWide
        />
      </Card>
      <Card
        title="Slowest statements"
        note="By mean time, since the start or pg_stat_statements_reset()"
      >
        <Table
          label="statements"
          columns={["Statement", "#Calls", "#Rows", "#Mean", "#Longest"]}
          rows={slowest}
          empty="No statement has ended yet."
          isWide
        />
      </Card>
    </>
  );
}

function Text({ of }: { of: Statement | Session }) {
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
        {of.user ?? "a dropped role"} in {of.database ?? "a dropped database"}
        {"pid" in of && `, pid ${of.pid}`}
      </small>
    </span>
  );
}

function time({ for_ms }: Session): string {
  return for_ms !== null && for_ms > 120_000 ? age(for_ms) : duration(for_ms);
}
