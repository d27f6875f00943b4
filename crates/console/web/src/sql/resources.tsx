// Charts of each node's processor, memory, disk and sessions.

import { useRef, useState } from "preact/hooks";
import { Chart, type Format, PeriodChoice } from "../shared/chart";
import { bytes, count, rate } from "../shared/format";
import { GAP_MS, HOUR_MS } from "../shared/points";
import { call } from "./api";
import { Loaded, REPORT_MS, usePolled } from "./reads";

/** As many as there are colours. */
const LINES_MAX = 7;
/** The time of one point differs a little from answer to answer. */
const SAME_MS = 2500;
/** Covers the answers that a slow node has missed. */
const OVERLAP_MS = 30_000;

type Resource = "cores" | "memory_bytes" | "disk_bytes" | "sessions";
interface Point {
  node: number;
  at_ms: number;
  used: Record<Resource, number | null>;
}

const CHARTS: [Resource, string, Format][] = [
  [
    "cores",
    "Processor, % of one core",
    (cores) => (cores == null ? count(cores) : `${rate(cores * 100)} %`),
  ],
  ["memory_bytes", "Memory", bytes],
  ["disk_bytes", "Disk", bytes],
  ["sessions", "Connections", rate],
];

/** The last hour of each node. After the first answer, it asks only for new points. */
function useHistories() {
  const known = useRef({ askedMs: 0, nodes: new Map<number, Point[]>() }).current;
  const read = async (signal: AbortSignal) => {
    const now = Date.now();
    const within_ms = Math.min(Math.abs(now - known.askedMs) + OVERLAP_MS, HOUR_MS);
    for (const point of await call<Point[]>("report", { resources: { within_ms } }, signal)) {
      const own = known.nodes.get(point.node) ?? [];
      if (point.at_ms > (own.at(-1)?.at_ms ?? 0) + SAME_MS) own.push(point);
      while (own[0] && own[0].at_ms < point.at_ms - HOUR_MS) own.shift();
      known.nodes.set(point.node, own);
    }
    known.askedMs = now;
    return known.nodes;
  };
  return usePolled("resources", read, REPORT_MS);
}

function linesOf(nodes: Map<number, Point[]>, resource: Resource, periodMs: number) {
  const end = Math.max(...[...nodes.values()].map((points) => points.at(-1)?.at_ms ?? 0));
  const lines = [...nodes].map(([node, points]) => ({
    node,
    name: `Node ${node}`,
    points: points.filter((point) => point.at_ms >= end - periodMs),
    read: (point: Point) => point.used[resource],
    latest: points.findLast((point) => point.at_ms > end - GAP_MS),
  }));
  lines.sort(
    (one, other) => (other.latest?.used[resource] ?? 0) - (one.latest?.used[resource] ?? 0),
  );
  return lines.slice(0, LINES_MAX).sort((one, other) => one.node - other.node);
}

export function Resources() {
  const [periodMs, setPeriodMs] = useState(HOUR_MS);
  const read = useHistories();
  return (
    <>
      <div class="title spread">
        <h2>
          Resources
          {(read.value?.size ?? 0) > LINES_MAX && `: the ${LINES_MAX} nodes that use the most`}
        </h2>
        <PeriodChoice onChange={setPeriodMs} />
      </div>
      <Loaded read={read}>
        {(nodes) =>
          nodes.size === 0 ? (
            <p class="quiet">The first figures come five seconds after a node's start.</p>
          ) : (
            <div class="resources">
              {CHARTS.map(([resource, title, format]) => (
                <Chart
                  key={resource}
                  title={title}
                  format={format}
                  lines={linesOf(nodes, resource, periodMs)}
                />
              ))}
            </div>
          )
        }
      </Loaded>
    </>
  );
}
