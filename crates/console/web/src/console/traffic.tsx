// Charts of rates and latency percentiles, since the page was opened.

import { useLayoutEffect, useRef } from "preact/hooks";
import UPlot from "uplot";
import { clock, count, duration } from "../shared/format";
import { Card } from "../shared/layout";
import type { Frame, Requests, Traffic } from "./frame";

const WINDOW_S_MIN = 20;
const WINDOW_S_MAX = 300;
/** A longer time between two samples is drawn as a gap. */
const GAP_S = 3;
const HEIGHT = 150;
/** A canvas cannot follow the theme, so these suit both. The classes series-N have the same. */
const COLOURS = ["#1f9e96", "#7b7fe0", "#d9883b"];
const AXIS = { stroke: "#7d8794", grid: { stroke: "#7d879426", width: 1 }, ticks: { show: false } };

export interface Sample {
  at_s: number;
  traffic: Traffic | null;
}

type Line = [label: string, read: (traffic: Traffic) => number | null];
type Format = (value: number | null | undefined) => string;

export function withSample(samples: Sample[], { at_ms, traffic }: Frame): Sample[] {
  const at_s = at_ms / 1000;
  const kept = samples.filter((it) => it.at_s < at_s && it.at_s > at_s - WINDOW_S_MAX);
  const last = kept.at(-1);
  const gap = last && at_s - last.at_s > GAP_S ? [{ at_s: last.at_s + 1, traffic: null }] : [];
  return [...kept, ...gap, { at_s, traffic }];
}

const RATES: Line[] = [
  ["writes", (it) => it.writes.per_second],
  ["reads", (it) => it.reads.per_second],
];
const percentiles = (of: (traffic: Traffic) => Requests): Line[] => [
  ["p50", (it) => of(it).p50_ms],
  ["p90", (it) => of(it).p90_ms],
  ["p99", (it) => of(it).p99_ms],
];
const WRITES = percentiles((it) => it.writes);
const READS = percentiles((it) => it.reads);

export function TrafficCharts({ samples }: { samples: Sample[] }) {
  return (
    <>
      <Chart title="Requests per second" samples={samples} lines={RATES} format={count} />
      <Chart title="Write latency" samples={samples} lines={WRITES} format={duration} />
      <Chart title="Read latency" samples={samples} lines={READS} format={duration} />
    </>
  );
}

interface ChartProps {
  title: string;
  samples: Sample[];
  lines: Line[];
  format: Format;
}

function Chart({ title, samples, lines, format }: ChartProps) {
  const holder = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | null>(null);
  useLayoutEffect(() => {
    const element = holder.current;
    if (!element) return;
    const chart = new UPlot(options(lines, format, element.clientWidth), [[]], element);
    const sizes = new ResizeObserver(() =>
      chart.setSize({ width: element.clientWidth, height: HEIGHT }),
    );
    sizes.observe(element);
    plot.current = chart;
    return () => {
      sizes.disconnect();
      chart.destroy();
    };
  }, [lines, format]);
  useLayoutEffect(() => {
    const values = lines.map(([, read]) => samples.map((it) => it.traffic && read(it.traffic)));
    plot.current?.setData([samples.map((it) => it.at_s), ...values]);
  }, [samples, lines]);
  const latest = samples.at(-1)?.traffic;
  return (
    <Card title={title} span={4} note="On this member">
      <div class="chart" ref={holder} aria-hidden="true" />
      <ul class="legend">
        {lines.map(([label, read], line) => (
          <li key={label}>
            <i class={`swatch series-${line}`} /> {label} <b>{format(latest && read(latest))}</b>
          </li>
        ))}
      </ul>
    </Card>
  );
}

function options(lines: Line[], format: Format, width: number): UPlot.Options {
  const font = "11px system-ui, sans-serif";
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
      {
        ...AXIS,
        font,
        size: 24,
        space: 90,
        values: (_, ticks) => ticks.map((it) => clock(it * 1000)),
      },
      {
        ...AXIS,
        font,
        size: 54,
        values: (_, ticks) => ticks.map((it) => (format === count && it % 1 ? "" : format(it))),
      },
    ],
    series: [
      {},
      // Points show a sample that has no neighbours.
      ...lines.map((_, line) => ({
        stroke: COLOURS[line],
        width: 1.6,
        points: { show: true, size: 2.5, width: 0, fill: COLOURS[line] },
      })),
    ],
  };
}
