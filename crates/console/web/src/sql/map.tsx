// Ranges on their nodes: a row for each node, and a column for each range.

import { Scroll } from "../shared/layout";
import type { Cluster, ClusterNode, Move, Range } from "./frame";
import { byZone } from "./nodes";

/** A larger cluster shows only the nodes that hold one of the ranges. */
const ALL_NODES_MAX = 16;
/** More columns are too narrow for upright names. */
const NAMED_COLUMNS_MAX = 20;
const ROLES = ["leader", "follower", "arriving", "leaving", "missing"] as const;

export function nameOf(range: Range): string {
  return range.id === null ? "?" : `r${range.id}`;
}

export function RangeMap({ ranges, cluster }: { ranges: Range[]; cluster: Cluster }) {
  const steps = cluster.moves.filter((it) => it.action !== "lead");
  const moves = new Map<number | null, Move>(steps.map((it) => [it.range, it]));
  const replicas = (node: ClusterNode) =>
    ranges.flatMap((range, column) => {
      const role = roleOf(node, range, moves.get(range.id));
      return role ? [{ name: nameOf(range), role, column }] : [];
    });
  const nodes = cluster.nodes.filter(
    (it) => cluster.nodes.length <= ALL_NODES_MAX || replicas(it).length > 0,
  );
  return (
    <>
      <Scroll label="Map of replicas">
        <div
          class={nodes.length > ALL_NODES_MAX ? "map dense" : "map"}
          style={{ "--columns": String(ranges.length) }}
        >
          <div
            class={ranges.length > NAMED_COLUMNS_MAX ? "lane names turned" : "lane names"}
            aria-hidden="true"
          >
            <span />
            {ranges.map((range, at) => (
              <small key={at}>{nameOf(range)}</small>
            ))}
          </div>
          {byZone(nodes).map(([zone, nodes]) => (
            <div key={zone} class="band">
              {zone && <small class="quiet">Zone {zone}</small>}
              {nodes.map((node) => (
                <div key={node.id} class="lane">
                  <span title={node.address} class={node.report ? undefined : "failing"}>
                    Node {node.id}
                  </span>
                  {replicas(node).map(({ name, role, column }) => (
                    <i
                      key={name}
                      role="img"
                      class={`replica ${role}`}
                      title={`${name} on node ${node.id}: ${role}`}
                      style={{ gridColumn: String(column + 2) }}
                    />
                  ))}
                </div>
              ))}
            </div>
          ))}
        </div>
      </Scroll>
      <ul class="legend">
        {ROLES.map((role) => (
          <li key={role}>
            <i class={`replica ${role}`} /> {role}
          </li>
        ))}
      </ul>
    </>
  );
}

function roleOf(
  { id, report }: ClusterNode,
  range: Range,
  move?: Move,
): (typeof ROLES)[number] | null {
  if (!range.voters.includes(id))
    return range.learners.includes(id) || move?.to === id ? "arriving" : null;
  if (!report) return "missing";
  if (range.leader === id) return "leader";
  return move?.from === id ? "leaving" : "follower";
}
