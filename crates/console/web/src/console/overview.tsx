// The first page: the state of the cluster, and the figures of this member.

import { clock, count, counted } from "../shared/format";
import { Badge, Card, RoleBadge, Table, termClass } from "../shared/layout";
import { type Frame, type Member, nameOf } from "./frame";
import { Health, Leases, Resources } from "./resources";
import { Slowest } from "./slowest";
import { type Sample, TrafficCharts } from "./traffic";

export function Overview({ frame, samples }: { frame: Frame; samples: Sample[] }) {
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
        <h1 aria-live="polite">
          {frame.leader ? `${nameOf(frame, frame.leader)} leads term ${frame.term}` : "No leader"}
        </h1>
        {frame.alarms.length > 0 && (
          <Badge tone="bad">{counted(frame.alarms.length, "alarm")}</Badge>
        )}
        <p class="quiet">
          {answering} of {counted(frame.members.length, "member")} reachable from{" "}
          {nameOf(frame, frame.own)} · version {frame.version}
        </p>
      </div>
      <dl class="figures">
        {figures.map(([label, value]) => (
          <div key={label} class="card">
            <dt>{label}</dt>
            <dd>{count(value)}</dd>
          </div>
        ))}
      </dl>
      <div class="grid">
        <Members frame={frame} />
        <Leaders frame={frame} />
        <TrafficCharts samples={samples} />
        <Resources frame={frame} />
        <Health frame={frame} />
        <Leases frame={frame} />
        <Slowest requests={frame.details?.slowest} />
      </div>
    </>
  );
}

function Members({ frame }: { frame: Frame }) {
  const rows = frame.members.map((member) => [
    <MemberName key="name" member={member} isOwn={member.id === frame.own} />,
    <Role key="role" member={member} />,
    count(member.status?.term),
    count(member.status?.commit),
    count(member.status?.applied),
    count(member.status?.lag),
  ]);
  const columns = ["Member", "Role", "#Term", "#Commit", "#Applied", "#Lag"];
  return (
    <Card title="Members" span={8} note="Lag: committed entries that are not applied yet">
      <Table label="members" columns={columns} rows={rows} />
    </Card>
  );
}

function MemberName({ member, isOwn }: { member: Member; isOwn: boolean }) {
  const name = member.name || "not started";
  // Members choose their own URLs, so other schemes must not become links.
  const url = member.client_urls.find((url) => /^https?:\/\//.test(url));
  return (
    <span class="member">
      {url && !isOwn ? <a href={`${url}/console`}>{name}</a> : name}{" "}
      <code class="quiet">{member.id}</code>
    </span>
  );
}

function Role({ member: { status, is_voter, is_connected } }: { member: Member }) {
  if (status) return <RoleBadge name={is_voter ? status.role : "learner"} />;
  return is_connected ? (
    <Badge tone="warning">no status</Badge>
  ) : (
    <Badge tone="bad">unreachable</Badge>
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
