// Keeps the result of a read current while the store changes.

import { useEffect, useRef, useState } from "preact/hooks";
import { messageOf } from "../shared/format";

const REST_MS_MAX = 60_000;

const changeListeners = new Set<() => void>();

/** Repeats all reads at once, because the user has changed something. */
export function noteChange(): void {
  for (const listener of changeListeners) listener();
}

export interface Refreshed<T> {
  value?: T;
  problem?: string;
}

/**
 * Reads at once whenever `read` changes, and again whenever the revision does. After each read it
 * rests for `restFactor` times its duration, which limits the load on the member. A failed read
 * keeps the earlier value.
 */
export function useRefreshed<T>(
  read: () => Promise<T>,
  revision: number | string,
  restFactor: number,
): Refreshed<T> {
  const [result, setResult] = useState<Refreshed<T>>({});
  const notify = useRef(() => {});
  const [changes, setChanges] = useState(0);
  useEffect(() => {
    const listener = () => setChanges((changes) => changes + 1);
    changeListeners.add(listener);
    return () => void changeListeners.delete(listener);
  }, []);
  // biome-ignore lint/correctness/useExhaustiveDependencies: each change causes a read at once
  useEffect(() => {
    let [isEnded, isBusy, isOutdated] = [false, false, false];
    const run = async () => {
      isOutdated = isBusy;
      if (isBusy || isEnded) return;
      isBusy = true;
      const began = performance.now();
      const result = await read().then(
        (value) => ({ value, problem: undefined }),
        (error) => ({ problem: messageOf(error) }),
      );
      if (!isEnded) setResult((earlier) => ({ ...earlier, ...result }));
      const rest = Math.min((performance.now() - began) * restFactor, REST_MS_MAX);
      setTimeout(() => {
        isBusy = false;
        if (isOutdated) void run();
      }, rest);
    };
    notify.current = run;
    void run();
    return () => {
      isEnded = true;
    };
  }, [read, restFactor, changes]);
  const seen = useRef(revision);
  useEffect(() => {
    if (seen.current !== revision) notify.current();
    seen.current = revision;
  }, [revision]);
  return result;
}
