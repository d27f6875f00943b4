// The nodes: by zone for the overview, and as a table.

import { useState } from "preact/hooks";
import { age, bytes, count, counted } from "../shared/format";
import { Badge, Card, Table } from "../shared/layout";
import type { Cluster, ClusterNode } from "./frame";
import { Moves } from "./moves";

/** The nodes in the card of a zone. */
const ZONE_NODES_MAX = 6;

export function byZone(nodes: ClusterNode[]): [zone: string, nodes: ClusterNode[]][] {
  const zones = [...new Set(nodes.map((it) => it.zone))].sort();
  return zones.map((zone) => [zone, nodes.filter((it) => it.zone === zone)]);
}

export function Zones({ cluster: { nodes } }: { cluster: Cluster }) {
  const most = Math.max(1, ...nodes.map((it) => it.bytes));
  const troubledFirst = (a: ClusterNode, b: ClusterNode) =>
    Number(a.state === "live") - Number(b.state === "live");
  return (
    <div class="zones">
      {byZone(nodes).map(([zone, nodes]) => (
        <Card
          key={zone}
          title={zone ? `Zone ${zone}` : "Nodes without a zone"}
          note={`${nodes.filter((it) => it.report).length} of ${nodes.length} up`}
        >
          <ul class="tiles">
            {nodes
              .toSorted(troubledFirst)
              .slice(0, ZONE_NODES_MAX)
              .map((node) => (
                <li key={node.id}>
                  <span class="cut" title={node.address}>
                    <b>Node {node.id}</b> <span class="quiet">{node.address}</span>
                  </span>
                  <State node={node} />
                  <Share node={node} most={most} />
                  <small class="quiet">
                    {counted(node.replicas, "replica")}, leads {count(node.leaders)}
                  </small>
                  <small>{bytes(node.bytes)}</small>
                </li>
              ))}
          </ul>
          {nodes.length > ZONE_NODES_MAX && (
            <a href="#/nodes">{counted(nodes.length - ZONE_NODES_MAX, "more node")}</a>
          )}
        </Card>
      ))}
    </div>
  );
}

export function NodesPage({ cluster: { nodes, moves, format_level } }: { cluster: Cluster }) {
  const [search, setSearch] = useState("");
  const [zones, most] = [byZone(nodes), Math.max(1, ...nodes.map((it) => it.bytes))];
  const matches = ({ id, address, zone, state }: ClusterNode) =>
    `node ${id} ${address} ${zone} ${state}`.toLowerCase().includes(search.trim().toLowerCase());
  const rows = zones
    .flatMap(([, nodes]) => nodes)
    .filter(matches)
    .map((node) => [
      <span key="name" class="lines text">
        <b>Node {node.id}</b>
        <small class="quiet">{node.address}</small>
      </span>,
      <span key="zone" class="text">
        {node.zone || "–"}
      </span>,
      <State key="state" node={node} />,
      <span key="data" class="lines share">
        {bytes(node.bytes)}
        <Share node={node} most={most} />
      </span>,
      count(node.replicas),
      count(node.leaders),
      bytes(node.report?.disk_bytes),
      bytes(node.report?.free_bytes),
      age(node.report?.uptime_ms),
      <Release key="release" node={node} level={format_level} />,
    ]);
  const columns = ["Node", "Zone", "State", "Data", "#Replicas", "#Leads", "#On disk", "#Free"];
  return (
    <>
      <div class="title spread">
        <h1>
          {counted(nodes.length, "node")}
          {zones.length > 1 && ` in ${zones.length} zones`}
        </h1>
        <input
          type="search"
          aria-label="Find nodes"
          placeholder="Address, zone or state"
          onInput={(event) => setSearch(event.currentTarget.value)}
        />
      </div>
      <Card
        title="Nodes"
        note={`Format level ${format_level}. Bars compare each node with the fullest`}
      >
        <Table
          label="nodes"
          columns={[...columns, "#Uptime", "#Version"]}
          rows={rows}
          empty="No node matches."
          isWide
        />
      </Card>
      <Moves moves={moves} />
    </>
  );
}

function Release({ node: { report }, level }: { node: ClusterNode; level: number }) {
  if (!report) return <>–</>;
  const holds = report.offered_level <= level && level < report.known_level;
  return (
    <span class="lines">
      {report.version}
      <small class="quiet">
        knows level {report.known_level}
        {holds && `, holds ${level}`}
      </small>
    </span>
  );
}

function State({ node: { state, report } }: { node: ClusterNode }) {
  return <Badge tone={state === "live" ? "good" : report ? "warning" : "bad"}>{state}</Badge>;
}

function Share({ node, most }: { node: ClusterNode; most: number }) {
  return (
    <progress
      aria-label={`Data of node ${node.id}`}
      class={node.report ? undefined : "silent"}
      value={node.bytes}
      max={most}
    />
  );
}
