// The picture of a database: a row for each node, and a column for each range.

import { bytes } from "../shared/format";
import { Badge, Card, Notice, Scroll, termClass } from "../shared/layout";
import type { DatabaseScene, Range, SqlNode } from "./scene";

/** The console has a map for larger databases. */
const RANGES_MAX = 200;
const LOOKS = { leader: "committed", follower: "", learner: "uncommitted" };

export function Ranges({ scene }: { scene: DatabaseScene }) {
  const ranges = scene.ranges.slice(0, RANGES_MAX);
  const tables = [...new Set(["", ...ranges.map((it) => it.table)])];
  const colour = (table: string) => termClass(tables.indexOf(table));
  const healths = [...new Set(scene.ranges.map((it) => it.health))].sort();
  const note = healths.map(
    (it) => `${scene.ranges.filter(({ health }) => health === it).length} ${it}`,
  );
  const zones = scene.nodes.map((node) => node.zone);
  const nodes = [...scene.nodes.entries()]
    .filter(([, node]) => node.role !== "removed")
    .sort(([, a], [, b]) => zones.indexOf(a.zone) - zones.indexOf(b.zone));
  return (
    <Card title="Ranges" note={scene.problem ? "last known state" : note.join(", ")}>
      <Notice>{scene.problem && `Cannot read the ranges: ${scene.problem}`}</Notice>
      <Notice>
        {scene.ranges.length > RANGES_MAX &&
          `These are the first ${RANGES_MAX} ranges. The console shows all.`}
      </Notice>
      <Scroll label="Replicas on each node">
        <table class="logs replicas">
          <thead>
            <tr>
              <th scope="col">Node</th>
              {ranges.map((range) => (
                <th key={range.id} scope="col" class={mark(range)}>
                  {bytes(range.bytes)}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {nodes.map(([position, node]) => (
              <tr key={node.name} class={node.role === "running" ? undefined : "down"}>
                <th scope="row">
                  {node.name} <span class="quiet">{node.zone}</span>{" "}
                  <State node={node} isKnown={!scene.problem} />
                </th>
                {ranges.map((range) => (
                  <td key={range.id} class={`${colour(range.table)} ${mark(range)}`}>
                    <Replica range={range} node={position} />
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </Scroll>
      <ul class="legend">
        {Object.entries(LOOKS).map(([role, look]) => (
          <li key={role}>
            <span class={`entry swatch term-0 ${look}`} /> {role}
          </li>
        ))}
        <li class="apart">First table in the range:</li>
        {tables.map((table) => (
          <li key={table}>
            <span class={`entry swatch committed ${colour(table)}`} />{" "}
            <span class="text">{table || "none"}</span>
          </li>
        ))}
      </ul>
    </Card>
  );
}

function mark({ health }: Range): string {
  return health === "healthy" ? "" : "marked";
}

function State({ node: { role, reported }, isKnown }: { node: SqlNode; isKnown: boolean }) {
  const state = (role === "running" && isKnown && reported) || role;
  const tone = state === "live" ? "good" : state === "stopped" ? "bad" : "warning";
  return <Badge tone={tone}>{state}</Badge>;
}

function Replica({ range, node }: { range: Range; node: number }) {
  const isLearner = range.learners.includes(node);
  if (!isLearner && !range.replicas.includes(node)) return null;
  const role = isLearner ? "learner" : range.leader === node ? "leader" : "follower";
  const label = `${role} of range ${range.id} (${range.table || "no table"}, ${range.health})`;
  return (
    <span role="img" class={`entry ${LOOKS[role]}`} aria-label={label} title={label}>
      {range.id}
    </span>
  );
}
