// The first page: the state of the cluster, its statements in the last hour, and its zones.

import { useState } from "preact/hooks";
import { Chart, PeriodChoice } from "../shared/chart";
import { bytes, count, counted, duration, rate } from "../shared/format";
import { Badge, Figures } from "../shared/layout";
import { HOUR_MS } from "../shared/points";
import type { Cluster, Frame, Point } from "./frame";
import { Moves } from "./moves";
import { Zones } from "./nodes";

/** Keeps one hour. The added points replace those from their first time on. */
export function extended(points: Point[], added: Point[]): Point[] {
  const first = added[0]?.at_ms;
  if (first === undefined) return points;
  const since = (added.at(-1)?.at_ms ?? first) - HOUR_MS;
  return [...points.filter((it) => it.at_ms > since && it.at_ms < first), ...added];
}

export function Overview({
  frame,
  cluster,
  points,
}: {
  frame: Frame;
  cluster: Cluster;
  points: Point[];
}) {
  const [periodMs, setPeriodMs] = useState(HOUR_MS);
  const [{ nodes, moves }, { health }, latest] = [cluster, frame, points.at(-1)];
  const uptimeMs = Math.max(...nodes.map((it) => it.report?.uptime_ms ?? 0));
  const since = (latest?.at_ms ?? 0) - Math.min(periodMs, uptimeMs);
  const shown = points.filter((it) => it.at_ms >= since);
  const lines = (...names: (keyof Point)[]) =>
    names.map((name) => ({ name, points: shown, read: (it: Point) => it[name], latest }));
  const ranges = Object.values(health).reduce((sum, it) => sum + it);
  return (
    <>
      <div class="title spread">
        <div class="title">
          <h1>
            {nodes.filter((it) => it.report).length} of {counted(nodes.length, "node")} up
          </h1>
          {health.healthy === ranges && <Badge tone="good">all ranges healthy</Badge>}
          {health.misplaced > 0 && (
            <Badge tone="plain">{counted(health.misplaced, "range")} misplaced</Badge>
          )}
          <p class="quiet">As node {frame.own} sees the cluster</p>
        </div>
        <PeriodChoice onChange={setPeriodMs} />
      </div>
      <Figures
        figures={[
          ["Statements per second", rate(latest && latest.reads + latest.writes + latest.others)],
          ["Latency, p99", duration(latest?.p99)],
          ["Data", bytes(cluster.bytes)],
          ["Ranges", count(ranges)],
          ["Replicas", count(nodes.reduce((sum, it) => sum + it.replicas, 0))],
          ["Moves under way", count(moves.length)],
        ]}
      />
      <div class="grid">
        <Chart
          title="Statements per second"
          lines={lines("reads", "writes", "others")}
          format={rate}
        />
        <Chart
          title="Latency"
          lines={lines("p50", "p90", "p99")}
          format={duration}
          scale="logarithmic"
        />
        <Chart title="Errors per second" lines={lines("errors")} format={rate} />
      </div>
      <Zones cluster={cluster} />
      <div class="grid">
        <Moves moves={moves} />
      </div>
    </>
  );
}
