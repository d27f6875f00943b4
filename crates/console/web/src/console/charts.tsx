// Charts of rates, latencies and sizes, with one line for each member.

import { useState } from "preact/hooks";
import { Chart, type Format, PeriodChoice } from "../shared/chart";
import { bytes, duration, rate } from "../shared/format";
import { HOUR_MS } from "../shared/points";
import { type Frame, nameOf, type Point } from "./frame";
import type { History } from "./history";

const PERCENTILES = ["p99", "p90", "p50"] as const;

type Read = (point: Point) => number | null;

export function Charts({ frame, history }: { frame: Frame; history: History }) {
  const [periodMs, setPeriodMs] = useState(HOUR_MS);
  const [percentile, setPercentile] = useState<(typeof PERCENTILES)[number]>("p99");
  const charts: [title: string, read: Read, format: Format][] = [
    ["Writes per second", (it) => it.traffic.writes.per_second, rate],
    ["Write latency", (it) => it.traffic.writes[`${percentile}_ms`], duration],
    ["Data", (it) => it.used_bytes, bytes],
    ["Reads per second", (it) => it.traffic.reads.per_second, rate],
    ["Read latency", (it) => it.traffic.reads[`${percentile}_ms`], duration],
    ["Memory", (it) => it.resident_bytes, bytes],
  ];
  const since = frame.at_ms - periodMs;
  const lines = (read: Read) =>
    frame.members.map(({ id, process }) => ({
      name: nameOf(frame, id),
      points: (history[id] ?? []).filter((it) => it.at_ms > since),
      read,
      latest: process?.latest,
    }));
  return (
    <>
      <div class="span-12 row chart-settings">
        <PeriodChoice onChange={setPeriodMs} />
        <label class="row">
          Latency
          <select
            onChange={(event) =>
              setPercentile(PERCENTILES[event.currentTarget.selectedIndex] ?? "p99")
            }
          >
            {PERCENTILES.map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
      </div>
      {charts.map(([title, read, format]) => (
        <Chart key={title} lines={lines(read)} {...{ title, format }} />
      ))}
    </>
  );
}
