// Keeps the data of a view current.

import { useCallback, useEffect, useMemo, useState } from "preact/hooks";
import { type Refreshed, useRefreshed } from "../console/refresh";
import { type Answer, follow, request } from "./api";

const REST_FACTOR = 3;

export interface Live<T> extends Refreshed<T | null>, Pick<Answer<T>, "defaultPolicy"> {
  /** Counts the answers, including those that only end a wait. */
  answers: number;
}

/** Follows one blocking query. A failure keeps the earlier value. */
export function useLive<T>(path: string): Live<T> {
  const [live, setLive] = useState<Live<T>>({ answers: 0 });
  useEffect(() => {
    let running = new AbortController();
    // A browser opens only six connections to an agent, so a hidden tab releases its own.
    const restart = () => {
      running.abort();
      if (document.hidden) return;
      running = new AbortController();
      void follow<T>(path, running.signal, (update) =>
        setLive((it) => ({ ...it, ...update, answers: it.answers + (update.problem ? 0 : 1) })),
      );
    };
    restart();
    document.addEventListener("visibilitychange", restart);
    return () => {
      document.removeEventListener("visibilitychange", restart);
      running.abort();
    };
  }, [path]);
  return live;
}

/**
 * Reads `path` followed by each name, one at a time, and again whenever `answers` changes. It serves
 * the rows on the screen, for which a blocking query each would need too many connections.
 */
export function useEach<T>(path: string, names: string[], answers: number) {
  const text = JSON.stringify(names);
  // biome-ignore lint/correctness/useExhaustiveDependencies: other names end the reads of these
  const running = useMemo(() => new AbortController(), [text]);
  useEffect(() => () => running.abort(), [running]);
  const read = useCallback(async () => {
    const [found, { signal }] = [new Map<string, T | null>(), running];
    for (const name of JSON.parse(text) as string[]) {
      found.set(name, (await request<T>(path + encodeURIComponent(name), { signal })).value);
    }
    return found;
  }, [path, text, running]);
  return useRefreshed(read, answers, REST_FACTOR);
}
