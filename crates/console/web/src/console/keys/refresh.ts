// Keeps the result of a read current while the store changes.

import { useEffect, useRef, useState } from "preact/hooks";
import { messageOf } from "../../shared/format";

const REST_MS_MAX = 60_000;

export interface Refreshed<T> {
  value?: T;
  problem?: string;
}

/**
 * Reads at once whenever `read` changes, and again whenever the revision does. After each read it
 * rests for `restFactor` times its duration, which limits the load on the member.
 */
export function useRefreshed<T>(
  read: () => Promise<T>,
  revision: number,
  restFactor: number,
): Refreshed<T> {
  const [result, setResult] = useState<Refreshed<T>>({});
  const notify = useRef(() => {});
  useEffect(() => {
    let [isEnded, isBusy, isOutdated] = [false, false, false];
    const run = async () => {
      isOutdated = isBusy;
      if (isBusy || isEnded) return;
      isBusy = true;
      const began = performance.now();
      const result = await read().then(
        (value) => ({ value }),
        (error) => ({ problem: messageOf(error) }),
      );
      if (!isEnded) setResult(result);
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
  }, [read, restFactor]);
  const seen = useRef(revision);
  useEffect(() => {
    if (seen.current !== revision) notify.current();
    seen.current = revision;
  }, [revision]);
  return result;
}
