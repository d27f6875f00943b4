// Requests to Consul's HTTP API. The ACL token lasts as long as the browser's tab.

import { messageOf } from "../shared/format";
import type { Verdict } from "./mesh";

export const TOKEN = "quorate-consul-token";
/** How long the agent holds a blocking query. */
const WAIT_SECONDS = 30;
/** Longer than the wait, so only a silent agent reaches it. */
const REQUEST_MS_MAX = 45_000;
const [REST_MS_MIN, REST_MS_MAX] = [500, 10_000];
const REASON_LENGTH_MAX = 300;
const UNREACHABLE = "The agent did not answer. Check that it runs and that you can reach it";

export interface Answer<T> {
  /** Null if nothing has this name. */
  value: T | null;
  index: number;
  /** In a list of intentions: the verdict for calls that none of them covers. */
  defaultPolicy?: Verdict;
}

/** Returns the answer, or throws an error that says what to do. `path` follows `/v1/`. */
export async function request<T>(path: string, options: RequestInit = {}): Promise<Answer<T>> {
  if (/\/\.\.?(\?|$)/.test(path)) {
    throw new Error('A browser cannot request the names "." and "..". Use the API directly');
  }
  const token = sessionStorage.getItem(TOKEN);
  const timeout = AbortSignal.timeout(REQUEST_MS_MAX);
  const unreachable = () => Promise.reject(new Error(UNREACHABLE));
  const response = await fetch(`/v1/${path}`, {
    ...options,
    headers: token ? { "X-Consul-Token": token } : {},
    signal: options.signal ? AbortSignal.any([options.signal, timeout]) : timeout,
    cache: "no-store",
  }).catch(unreachable);
  const text = await response.text().catch(unreachable);
  const index = Number(response.headers.get("X-Consul-Index"));
  if (response.status === 404 && index > 0) return { value: null, index };
  if (!response.ok) throw new Error(explain(response.status, text));
  const policy = response.headers.get("X-Consul-Default-ACL-Policy");
  const defaultPolicy = policy === "allow" || policy === "deny" ? policy : undefined;
  // The flags of a key have 64 bits, which a number would round.
  return {
    value: JSON.parse(text.replace(/"Flags":\s*(\d+)/g, '"Flags":"$1"')),
    index,
    defaultPolicy,
  };
}

function explain(status: number, text: string): string {
  if (status === 403) {
    return text.includes("ACL not found")
      ? "The cluster does not know this ACL token. Enter another one at the top of the page"
      : "Permission denied. Enter an ACL token with this permission at the top of the page";
  }
  if (text.includes("No cluster leader")) {
    return "The cluster has no leader. Check that a majority of its servers run and are connected";
  }
  return `The agent answered with status ${status}: ${text.trim().slice(0, REASON_LENGTH_MAX)}`;
}

export type Update<T> = (Answer<T> & { problem: undefined }) | { problem: string };

/** Repeats a blocking query until `signal` ends it. The pause doubles with each failure. */
export async function follow<T>(
  path: string,
  signal: AbortSignal,
  report: (update: Update<T>) => void,
  pause = (ms: number) => new Promise<void>((done) => setTimeout(done, ms)),
): Promise<void> {
  let [index, restMs] = [0, REST_MS_MIN];
  while (!signal.aborted) {
    let update: Update<T>;
    try {
      const wait = `${path.includes("?") ? "&" : "?"}index=${index}&wait=${WAIT_SECONDS}s`;
      const answer = await request<T>(index > 0 ? path + wait : path, { signal });
      // A restore can lower the index. Consul's clients then begin again.
      [index, restMs] = [answer.index < index ? 0 : Math.max(answer.index, 1), REST_MS_MIN];
      update = { ...answer, problem: undefined };
    } catch (error) {
      // Without an index, the next query returns as soon as the agent works again.
      [index, restMs] = [0, Math.min(restMs * 2, REST_MS_MAX)];
      update = { problem: messageOf(error) };
    }
    if (signal.aborted) return;
    report(update);
    await pause(restMs);
  }
}
