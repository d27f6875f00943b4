// A card with lines over time.

import { useLayoutEffect, useRef } from "preact/hooks";
import UPlot from "uplot";
import { bytes, clock } from "./format";
import { Card } from "./layout";
import { GAP_MS, HOUR_MS, type Timed } from "./points";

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
const LOGARITHMIC: UPlot.Scale = {
  distr: 3,
  range: (_, min, max) =>
    max > 0 ? [10 ** Math.floor(Math.log10(min)), 10 ** Math.floor(Math.log10(max) + 1)] : [1, 10],
};

export type Format = (value: number | null | undefined) => string;

/** On a logarithmic scale, one outlier does not flatten the other values. */
type Scale = "linear" | "logarithmic";

export interface Line<Point> {
  name: string;
  points: Point[];
  read: (point: Point) => number | null;
  /** The legend shows its value. */
  latest: Point | null | undefined;
}

export function PeriodChoice({ onChange }: { onChange: (ms: number) => void }) {
  return (
    <label class="row">
      Period
      <select onChange={(event) => onChange(Number(event.currentTarget.value))}>
        <option value={HOUR_MS}>Last hour</option>
        <option value={300_000}>Last 5 minutes</option>
      </select>
    </label>
  );
}

interface ChartProps<Point> {
  title: string;
  lines: Line<Point>[];
  format: Format;
  scale?: Scale;
}

export function Chart<Point extends Timed>({
  title,
  lines,
  format,
  scale = "linear",
}: ChartProps<Point>) {
  const holder = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | null>(null);
  const lineCount = lines.length;
  useLayoutEffect(() => {
    const element = holder.current;
    if (!element) return;
    const chart = new UPlot(options(lineCount, format, scale, element.clientWidth), [[]], element);
    const sizes = new ResizeObserver(() =>
      chart.setSize({ width: element.clientWidth, height: HEIGHT }),
    );
    sizes.observe(element);
    plot.current = chart;
    return () => {
      sizes.disconnect();
      chart.destroy();
    };
  }, [lineCount, format, scale]);
  useLayoutEffect(() => {
    plot.current?.setData(UPlot.join(lines.map(columns)));
  }, [lines]);
  const first = Math.min(...lines.map(({ points }) => points[0]?.at_ms ?? Infinity));
  const summary = lines.map(({ name, points, read }) => {
    const values = points.flatMap((point) => read(point) ?? []);
    return `${name}: at most ${format(values.length > 0 ? Math.max(...values) : null)}`;
  });
  return (
    <Card title={title} span={4} note={first < Infinity && `Since ${clock(first)}`}>
      <div class="chart" ref={holder} role="img" aria-label={summary.join("; ")} />
      <ul class="legend">
        {lines.map(({ name, read, latest }, line) => (
          <li key={line}>
            <i class={`swatch series-${line % COLOURS.length}`} /> {name}{" "}
            <b>{format(latest && read(latest))}</b>
          </li>
        ))}
      </ul>
    </Card>
  );
}

/** Times in seconds and their values, with null in each gap. */
function columns<Point extends Timed>({ points, read }: Line<Point>): UPlot.AlignedData {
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

function powersOfTen(_plot: UPlot, _axis: number, min: number, max: number): number[] {
  return Array.from({ length: Math.round(Math.log10(max / min)) + 1 }, (_, at) => min * 10 ** at);
}

function options(lineCount: number, format: Format, scale: Scale, width: number): UPlot.Options {
  const colours = Array.from({ length: lineCount }, (_, line) => COLOURS[line % COLOURS.length]);
  return {
    width,
    height: HEIGHT,
    padding: [8, 26, 0, 0],
    legend: { show: false },
    cursor: { show: false },
    scales: {
      x: { range: (_, first, last) => [Math.min(first, last - WINDOW_S_MIN), last] },
      y:
        scale === "logarithmic"
          ? LOGARITHMIC
          : { range: (_, _min, max) => [0, max ? max * 1.15 : 4] },
    },
    axes: [
      { ...AXIS, size: 24, space: 80, values: (_, ticks) => ticks.map((it) => clock(it * 1000)) },
      {
        ...AXIS,
        size: 60,
        ...(format === bytes && { incrs: BYTE_STEPS }),
        ...(scale === "logarithmic" && { splits: powersOfTen, filter: (_, ticks) => ticks }),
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
