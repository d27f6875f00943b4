// The services in the registry with their instances and health, and the nodes and sessions.

import { count, counted, duration } from "../../shared/format";
import { Badge, Card, Problem, Table, type Tone } from "../../shared/layout";
import { StaleNotice } from "../findings";
import type { Frame, Services } from "../frame";
import { type Health, type Instance, type Listed, type Nodes, useRegistry } from "./api";

const TONES: Record<Health, Tone> = { passing: "good", warning: "warning", critical: "bad" };

export function ServicesPage({ item, frame }: { item: string; frame: Frame }) {
  const services = frame.details?.services;
  if (!services) return null;
  const name = decoded(item);
  return (
    <>
      <div class="title spread">
        <h1 class="text">{name || counted(services.count, "service")}</h1>
        {name && <a href="#/services">All services</a>}
      </div>
      <StaleNotice frame={frame} />
      {name ? (
        <Instances key={name} name={name} frame={frame} />
      ) : (
        <div class="grid">
          <Summary services={services} />
          <NodesAndSessions frame={frame} />
        </div>
      )}
    </>
  );
}

export function decoded(item: string): string {
  try {
    return decodeURIComponent(item);
  } catch {
    return "";
  }
}

function Summary({ services }: { services: Services }) {
  const listed = services.listed.map(({ name, passing, warning, critical }) => [
    <a key="name" class="text" href={`#/services/${encodeURIComponent(name)}`}>
      {name}
    </a>,
    <HealthBadge key="health" health={critical ? "critical" : warning ? "warning" : "passing"} />,
    count(passing),
    count(warning),
    count(critical),
  ]);
  const failing = services.failing.map(({ instance, node, check, is_critical, output }) => [
    instance,
    node,
    check,
    <HealthBadge key="health" health={is_critical ? "critical" : "warning"} />,
    <code key="output" class="text">
      {output}
    </code>,
  ]);
  const note = listed.length < services.count && `The ${listed.length} least healthy services`;
  return (
    <>
      <Card title="Instances by health" note={note}>
        <Table
          label="services"
          columns={["Service", "Health", "#Passing", "#Warning", "#Critical"]}
          rows={listed}
          isWide
        />
      </Card>
      <Card title="Failing checks">
        <Table
          label="checks"
          columns={["Instance", "Node", "Check", "Health", "Output"]}
          rows={failing}
          empty="All checks pass."
          isWide
        />
      </Card>
    </>
  );
}

function Instances({ name, frame }: { name: string; frame: Frame }) {
  const { value, problem } = useRegistry<Listed<Instance>>(frame, { read: "service", name });
  const rows = (value?.listed ?? []).map(({ id, node, address, port, tags, health }) => [
    id,
    <HealthBadge key="health" health={health} />,
    node,
    <code key="address">{`${address.includes(":") ? `[${address}]` : address}:${port}`}</code>,
    tags.join(", "),
  ]);
  const columns = ["Instance", "Health", "Node", "Address", "Tags"];
  return (
    <Card title="Instances" note={part(value)}>
      <Problem>{problem}</Problem>
      <Table
        label="instances"
        columns={columns}
        rows={rows}
        empty={value && "No instances."}
        isWide
      />
    </Card>
  );
}

function NodesAndSessions({ frame }: { frame: Frame }) {
  const { value, problem } = useRegistry<Nodes>(frame, { read: "nodes" });
  const nodes = (value?.nodes.listed ?? []).map(({ name, address }) => [name, address]);
  const sessions = (value?.sessions.listed ?? []).map(({ id, node, lifetime_ms }) => [
    <code key="id">{id}</code>,
    node,
    duration(lifetime_ms || null),
  ]);
  return (
    <>
      <Card title="Nodes" span={5} note={part(value?.nodes)}>
        <Problem>{problem}</Problem>
        <Table label="nodes" columns={["Node", "Address"]} rows={nodes} />
      </Card>
      <Card title="Sessions" span={7} note={part(value?.sessions)}>
        <Table
          label="sessions"
          columns={["Session", "Node", "#TTL"]}
          rows={sessions}
          empty={value && "No sessions."}
          isWide
        />
      </Card>
    </>
  );
}

function part(list: Listed<unknown> | undefined): string | undefined {
  if (list && list.listed.length < list.count)
    return `${list.listed.length} of ${count(list.count)}`;
}

export function HealthBadge({ health }: { health: Health }) {
  return <Badge tone={TONES[health]}>{health}</Badge>;
}
