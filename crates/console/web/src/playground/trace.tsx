// Steps through a trace of the simulator. The file stays in the browser.

import { useEffect, useState } from "preact/hooks";
import { bytes, count, messageOf } from "../shared/format";
import { Card, Problem } from "../shared/layout";
// The output of quorate-simulate --seed 3 --seconds-min 5 --operations-min 10 --trace FILE.
import SAMPLE from "./sample.trace";
import { type Moment, parseTrace, sceneAt, TRACE_BYTES_MAX, type Trace } from "./trace-file";
import { ClusterView } from "./view";

const PLAY_MS = 300;
const WINDOW_MS = 10_000;
/** Lines that are shown before and after the current one. */
const CONTEXT = 4;

const STOPS: Record<string, (moment: Moment) => boolean> = {
  "Every line": () => true,
  "All but heartbeats": (moment) => moment.message?.flight.kind !== "heartbeat",
  "Roles and faults": (moment) => moment.isMilestone,
};

export function TracePage() {
  const [opened, setOpened] = useState<{ trace: Trace; problem?: string; key?: number }>(() => ({
    trace: parseTrace(SAMPLE),
  }));
  const open = async (file: File | undefined) => {
    if (!file) return;
    try {
      if (file.size > TRACE_BYTES_MAX)
        throw new Error(`it is larger than ${bytes(TRACE_BYTES_MAX)}`);
      setOpened({ trace: parseTrace(await file.text()), key: performance.now() });
    } catch (error) {
      setOpened({ ...opened, problem: `Cannot open ${file.name}: ${messageOf(error)}.` });
    }
  };
  return (
    <>
      <div class="title">
        <h1>
          {opened.key ? "Trace" : "Sample trace"} of seed {opened.trace.seed}
        </h1>
        <p class="quiet">
          A run of the simulator, with its faults. Save your own with{" "}
          <code>quorate-simulate --seed 70 --trace run.trace</code>, and open the file here.
        </p>
      </div>
      <label>
        Trace file
        <input type="file" onChange={(event) => open(event.currentTarget.files?.[0])} />
      </label>
      <Problem>{opened.problem}</Problem>
      <Player key={opened.key} trace={opened.trace} />
    </>
  );
}

function Player({ trace }: { trace: Trace }) {
  const [position, setPosition] = useState(0);
  const moment = trace.moments[position];
  if (!moment) return null;
  const standing = moment.message && {
    flight: moment.message.flight,
    share: moment.message.hasArrived ? 0.92 : 0.3,
  };
  const first = Math.max(position - CONTEXT, 0);
  return (
    <div class="grid">
      <Transport moments={trace.moments} position={position} setPosition={setPosition} />
      <ClusterView scene={sceneAt(trace, moment)} standing={standing} windowMs={WINDOW_MS} />
      <Card title="Lines">
        <ol class="events">
          {trace.moments.slice(first, first + 2 * CONTEXT + 1).map(({ at_ms, text }, at) => (
            <li key={first + at} aria-current={first + at === position ? "step" : undefined}>
              <code class="quiet">t={at_ms}</code> <code class="text">{text}</code>
            </li>
          ))}
        </ol>
      </Card>
    </div>
  );
}

interface TransportProps {
  moments: Moment[];
  position: number;
  setPosition: (position: number) => void;
}

/** The next line in a direction at which to stop; the first or last line if there is none. */
function neighbour(moments: Moment[], position: number, direction: number, stops: string): number {
  let next = position;
  for (let moment = moments[next + direction]; moment; moment = moments[next + direction]) {
    next += direction;
    if (STOPS[stops]?.(moment)) break;
  }
  return next;
}

function Transport({ moments, position, setPosition }: TransportProps) {
  const [stops, setStops] = useState("All but heartbeats");
  const [isPlaying, setIsPlaying] = useState(false);
  const [previous, next] = [
    neighbour(moments, position, -1, stops),
    neighbour(moments, position, 1, stops),
  ];
  useEffect(() => {
    if (!isPlaying) return;
    const timer = setTimeout(
      () => (next === position ? setIsPlaying(false) : setPosition(next)),
      PLAY_MS,
    );
    return () => clearTimeout(timer);
  }, [isPlaying, position, next, setPosition]);
  const note = `Line ${count(position + 1)} of ${count(moments.length)}, at ${count(moments[position]?.at_ms)} ms`;
  return (
    <Card title="Position" note={note}>
      <input
        type="range"
        class="position"
        aria-label="Line"
        min={0}
        max={moments.length - 1}
        value={position}
        onInput={(event) => setPosition(event.currentTarget.valueAsNumber)}
      />
      <p class="row">
        <button type="button" onClick={() => setPosition(previous)}>
          Back
        </button>
        <button type="button" class="primary" onClick={() => setPosition(next)}>
          Forward
        </button>
        <button type="button" onClick={() => setIsPlaying(!isPlaying)}>
          {isPlaying ? "Pause" : "Play"}
        </button>
        <label class="row">
          Stop at
          <select value={stops} onChange={(event) => setStops(event.currentTarget.value)}>
            {Object.keys(STOPS).map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
        <code class="text" role="status">
          {moments[position]?.text}
        </code>
      </p>
    </Card>
  );
}
