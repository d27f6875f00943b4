// The first page: the state of the cluster, its last hour, and the resources of this member.

import { clock, count, counted } from "../shared/format";
import { Badge, Card, Figures, Table, termClass } from "../shared/layout";
import { Charts } from "./charts";
import { type Frame, nameOf, outage } from "./frame";
import type { History } from "./history";
import { MemberSummary } from "./members";
import { Health, Resources } from "./resources";
import { Slowest } from "./slowest";

export function Overview({ frame, history }: { frame: Frame; history: History }) {
  const figures = [
    ["Keys", frame.store.keys],
    ["Revision", frame.store.revision],
    ["Commits per second", frame.traffic?.commits_per_second],
    ["Leases", frame.lease_count],
    ["Watchers here", frame.watcher_count],
  ] as const;
  const answering = frame.members.filter((it) => it.status || it.is_connected).length;
  return (
    <>
      <div class="title">
        <h1 aria-live="polite" class={outage(frame) ? "failing" : undefined}>
          {outage(frame) ?? `${nameOf(frame, frame.leader ?? "")} leads term ${frame.term}`}
        </h1>
        {frame.alarms.length > 0 && (
          <Badge tone="bad">{counted(frame.alarms.length, "alarm")}</Badge>
        )}
        {frame.findings.length === 0 && <Badge tone="good">no problems found</Badge>}
        <p class="quiet">
          {answering} of {counted(frame.members.length, "member")} reachable from{" "}
          {nameOf(frame, frame.own)}
        </p>
      </div>
      <Figures figures={figures.map(([label, value]) => [label, count(value)])} />
      <div class="grid">
        <MemberSummary frame={frame} />
        <Leaders frame={frame} />
        <Charts frame={frame} history={history} />
        <Resources frame={frame} />
        <Health frame={frame} />
        <Slowest requests={frame.details?.slowest} />
      </div>
    </>
  );
}

function Leaders({ frame }: { frame: Frame }) {
  const rows = frame.leaders.map(({ term, leader, since_ms }) => [
    <span key="term" class={`entry committed ${termClass(term)}`}>
      {term}
    </span>,
    nameOf(frame, leader),
    clock(since_ms),
  ]);
  return (
    <Card title="Leader history" span={4}>
      <div class="short">
        <Table
          label="leaders"
          columns={["Term", "Leader", "#Seen since"]}
          rows={rows}
          empty="No leader yet."
        />
      </div>
    </Card>
  );
}
