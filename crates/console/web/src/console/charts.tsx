// Charts of rates, latencies and sizes, with one line for each member.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import UPlot from "uplot";
import { bytes, clock, count, duration } from "../shared/format";
import { Card } from "../shared/layout";
import { type Frame, type Member, nameOf, type Point } from "./frame";
import { GAP_MS, type History, HOUR_MS } from "./history";

const PERIODS: Record<string, number> = { "Last hour": HOUR_MS, "Last 5 minutes": 300_000 };
const PERCENTILES = ["p99", "p90", "p50"] as const;
const WINDOW_S_MIN = 30;
const HEIGHT = 130;
/** A canvas cannot follow the theme, so these suit both. The classes series-N have the same. */
const COLOURS = ["#1f9e96", "#7b7fe0", "#d9883b", "#cf5f9b", "#4a97dd", "#7fa52f", "#8b949e"];
const AXIS = {
  stroke: "#7d8794",
  font: "11px system-ui, sans-serif",
  grid: { stroke: "#7d879426", width: 1 },
  ticks: { show: false },
};
/** Sizes have their ticks at powers of two. */
const BYTE_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);

type Read = (point: Point) => number | null;
type Format = (value: number | null | undefined) => string;

const rate: Format = (value) =>
  value != null && value < 10 ? String(Number(value.toFixed(1))) : count(value);

export function Charts({ frame, history }: { frame: Frame; history: History }) {
  const [period, setPeriod] = useState("Last hour");
  const [percentile, setPercentile] = useState<(typeof PERCENTILES)[number]>("p99");
  const charts: [title: string, read: Read, format: Format][] = [
    ["Writes per second", (it) => it.traffic.writes.per_second, rate],
    ["Write latency", (it) => it.traffic.writes[`${percentile}_ms`], duration],
    ["Data", (it) => it.used_bytes, bytes],
    ["Reads per second", (it) => it.traffic.reads.per_second, rate],
    ["Read latency", (it) => it.traffic.reads[`${percentile}_ms`], duration],
    ["Memory", (it) => it.resident_bytes, bytes],
  ];
  const since = frame.at_ms - (PERIODS[period] ?? HOUR_MS);
  const lines = frame.members.map((member) => ({
    member,
    name: nameOf(frame, member.id),
    points: (history[member.id] ?? []).filter((it) => it.at_ms > since),
  }));
  return (
    <>
      <div class="span-12 row chart-settings">
        <label class="row">
          Period
          <select onChange={(event) => setPeriod(event.currentTarget.value)}>
            {Object.keys(PERIODS).map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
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
        <Chart key={title} {...{ title, lines, read, format }} />
      ))}
    </>
  );
}

interface ChartProps {
  title: string;
  lines: { member: Member; name: string; points: Point[] }[];
  read: Read;
  format: Format;
}

function Chart({ title, lines, read, format }: ChartProps) {
  const holder = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | null>(null);
  const lineCount = lines.length;
  useLayoutEffect(() => {
    const element = holder.current;
    if (!element) return;
    const chart = new UPlot(options(lineCount, format, element.clientWidth), [[]], element);
    const sizes = new ResizeObserver(() =>
      chart.setSize({ width: element.clientWidth, height: HEIGHT }),
    );
    sizes.observe(element);
    plot.current = chart;
    return () => {
      sizes.disconnect();
      chart.destroy();
    };
  }, [lineCount, format]);
  useLayoutEffect(() => {
    plot.current?.setData(UPlot.join(lines.map(({ points }) => columns(points, read))));
  }, [lines, read]);
  const first = Math.min(...lines.map(({ points }) => points[0]?.at_ms ?? Infinity));
  const summary = lines.map(({ name, points }) => {
    const values = points.flatMap((point) => read(point) ?? []);
    return `${name}: at most ${format(values.length > 0 ? Math.max(...values) : null)}`;
  });
  return (
    <Card title={title} span={4} note={first < Infinity && `Since ${clock(first)}`}>
      <div class="chart" ref={holder} role="img" aria-label={summary.join("; ")} />
      <ul class="legend">
        {lines.map(({ member: { id, process }, name }, line) => (
          <li key={id}>
            <i class={`swatch series-${line % COLOURS.length}`} /> {name}{" "}
            <b>{format(process?.latest && read(process.latest))}</b>
          </li>
        ))}
      </ul>
    </Card>
  );
}

/** Times in seconds and their values, with null in each gap. */
function columns(points: Point[], read: Read): UPlot.AlignedData {
  const [times, values]: [number[], (number | null)[]] = [[], []];
  for (const point of points) {
    const last = times.at(-1);
    if (last !== undefined && point.at_ms - last * 1000 > 2 * GAP_MS) {
      times.push(last + 1);
      values.push(null);
    }
    times.push(point.at_ms / 1000);
    values.push(read(point));
  }
  return [times, values];
}

function options(lineCount: number, format: Format, width: number): UPlot.Options {
  const colours = Array.from({ length: lineCount }, (_, line) => COLOURS[line % COLOURS.length]);
  return {
    width,
    height: HEIGHT,
    padding: [8, 8, 0, 0],
    legend: { show: false },
    cursor: { show: false },
    scales: {
      x: { range: (_, first, last) => [Math.min(first, last - WINDOW_S_MIN), last] },
      y: { range: (_, _min, max) => [0, max ? max * 1.15 : 4] },
    },
    axes: [
      { ...AXIS, size: 24, space: 80, values: (_, ticks) => ticks.map((it) => clock(it * 1000)) },
      {
        ...AXIS,
        size: 60,
        ...(format === bytes && { incrs: BYTE_STEPS }),
        values: (_, ticks) => ticks.map((it) => format(it)),
      },
    ],
    series: [
      {},
      // Points show a value that has no neighbours.
      ...colours.map((colour) => ({
        stroke: colour,
        width: 1.5,
        points: { show: true, size: 2.5, width: 0, fill: colour },
      })),
    ],
  };
}
