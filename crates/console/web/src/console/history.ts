// The last hour of every member: loaded once, and then extended from the frames.

import { useEffect, useRef, useState } from "preact/hooks";
import { GAP_MS, HOUR_MS } from "../shared/points";
import { callConsole } from "./api";
import type { Frame, Point } from "./frame";

/** The points of each member by its ID, the oldest first. */
export type History = Record<string, Point[]>;

export function useHistory(frame: Frame | undefined): History {
  const [history, setHistory] = useState<History>({});
  const seen = useRef(new Map<string, number>());
  useEffect(() => {
    const added: History = {};
    let hasGap = false;
    for (const { id, process } of frame?.members ?? []) {
      const before = seen.current.get(id) ?? 0;
      if (!process?.latest || process.latest.at_ms === before) continue;
      // The page has just opened, was hidden, or could not reach that member.
      hasGap ||= process.latest.at_ms - before > GAP_MS;
      seen.current.set(id, process.latest.at_ms);
      added[id] = [process.latest];
    }
    const add = (added: History) => setHistory((history) => merged(history, added));
    if (Object.keys(added).length > 0) add(added);
    // After a failure, the charts begin with the points of the frames.
    if (hasGap) callConsole<History>("history").then(add, () => {});
  }, [frame]);
  return history;
}

/** Keeps one hour of each member, and each point once. */
export function merged(history: History, added: History): History {
  const result = { ...history };
  for (const [id, points] of Object.entries(added)) {
    const byTime = new Map([...(history[id] ?? []), ...points].map((it) => [it.at_ms, it]));
    const end = points.at(-1)?.at_ms ?? 0;
    const kept = [...byTime.values()].filter((it) => it.at_ms > end - HOUR_MS);
    result[id] = kept.sort((a, b) => a.at_ms - b.at_ms);
  }
  return result;
}
