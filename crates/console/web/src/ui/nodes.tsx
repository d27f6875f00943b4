// All nodes with their health, and one node with its services, checks and sessions.

import { HealthBadge } from "../console/consul/services";
import { Card, Notice, Table } from "../shared/layout";
import {
  type Check,
  FAILING_CHECKS,
  healthBy,
  type Node,
  type Service,
  type Session,
  worstFirst,
} from "./catalog";
import { useEach, useLive } from "./live";
import { Checks, link, meta, Title, text, usePage, words } from "./parts";
import { Sessions } from "./sessions";

const SERVICE_COLUMNS = ["Service", "Instance", "Address", "Port", "Tags", "Meta"];

interface NodeServices {
  Node: Node;
  Services: Service[] | null;
}

export function NodesView() {
  const nodes = useLive<Node[]>("catalog/nodes");
  const failing = useLive<Check[]>(FAILING_CHECKS);
  const health = healthBy("Node", failing.value ?? []);
  const all = nodes.value ? worstFirst(nodes.value, (it) => health(it.Node)) : undefined;
  const { rows, controls } = usePage("nodes", all, (it) => [it.Node, it.Address]);
  const [names, answers] = [rows.map((it) => it.Node), nodes.answers + failing.answers];
  const each = useEach<NodeServices>("catalog/node-services/", names, answers);
  const cells = rows.map(({ Node, Address }) => [
    link("nodes", Node),
    failing.value && <HealthBadge key="health" health={health(Node)} />,
    Address,
    words([...new Set(each.value?.get(Node)?.Services?.map((it) => it.Service))]),
  ]);
  return (
    <>
      <Title text="Nodes" queries={[nodes, failing, each]} />
      <Card title="Nodes by health">
        {controls}
        <Table
          label="nodes"
          columns={["Node", "Health", "Address", "Services"]}
          rows={cells}
          isWide
        />
      </Card>
    </>
  );
}

export function NodeView({ name }: { name: string }) {
  // This query also returns when a check changes.
  const node = useLive<NodeServices>(`catalog/node-services/${encodeURIComponent(name)}`);
  const sessions = useLive<Session[]>(`session/node/${encodeURIComponent(name)}`);
  const each = useEach<Check[]>("health/node/", [name], node.answers);
  const found = each.value?.get(name);
  const sorted = found ? worstFirst(found, (it) => it.Status) : undefined;
  const checks = usePage("checks", sorted, (it) => [it.Name, it.ServiceID, it.Status]);
  const services = usePage("services", node.value?.Services ?? [], (it) => [it.Service, it.ID]);
  const cells = services.rows.map((it) => [
    link("services", it.Service),
    text(it.ID),
    it.Address || node.value?.Node.Address,
    it.Port || "–",
    words(it.Tags),
    meta(it),
  ]);
  return (
    <>
      <Title text={name} queries={[node, sessions, each]} />
      <Notice>
        {node.value === null && "This node does not exist, or your ACL token may not read it."}
      </Notice>
      {node.value && (
        <>
          <Card title="Services" note={`Node address ${node.value.Node.Address}`}>
            {services.controls}
            <Table label="services" columns={SERVICE_COLUMNS} rows={cells} isWide />
          </Card>
          <Card title="Checks">
            {checks.controls}
            <Checks label="checks" checks={checks.rows} />
          </Card>
          <Sessions title="Sessions" sessions={sessions.value ?? undefined} />
        </>
      )}
    </>
  );
}
