// All sessions, or one of them.

import { duration } from "../shared/format";
import { Card, Table } from "../shared/layout";
import type { Session } from "./catalog";
import { useLive } from "./live";
import { link, Title, text, usePage, words } from "./parts";

const COLUMNS = ["Session", "Node", "Name", "TTL", "Behavior", "Lock delay", "Checks"];

/** `id` is empty for all sessions. */
export function SessionsView({ id }: { id: string }) {
  const live = useLive<Session[]>(id ? `session/info/${encodeURIComponent(id)}` : "session/list");
  return (
    <>
      <Title text={id ? `Session ${id}` : "Sessions"} queries={[live]} />
      <Sessions title="Active sessions" sessions={live.value === null ? [] : live.value} />
    </>
  );
}

export function Sessions({ title, sessions }: { title: string; sessions?: Session[] }) {
  const { rows, controls } = usePage("sessions", sessions, (it) => [it.ID, it.Node, it.Name]);
  const cells = rows.map((it) => [
    <code key="id">{link("sessions", it.ID)}</code>,
    link("nodes", it.Node),
    text(it.Name || "–"),
    it.TTL || "–",
    it.Behavior,
    duration(it.LockDelay / 1e6),
    words([...(it.NodeChecks ?? []), ...(it.ServiceChecks ?? []).map((check) => check.ID)]),
  ]);
  return (
    <Card title={title}>
      {controls}
      <Table label="sessions" columns={COLUMNS} rows={cells} isWide />
    </Card>
  );
}
