// The draft and the earlier runs of the query page. Like the login, they stay in the browser's tab.

import { moment } from "./parts";

const KEY = "quorate-sql-queries";
const RUNS_MAX = 50;
/** Longer texts would soon fill the browser's storage. */
const CHARACTERS_MAX = 40_000;
/** As in ALTER ROLE. A column of that name has no constant after it. */
const SECRET = /\bpassword\s*(?:(?:e|u&)?'|\$|\/\*|--)/i;

export interface Draft {
  database: string;
  text: string;
}

export interface PastRun extends Draft {
  at_ms: number;
}

interface Kept {
  user: string;
  draft?: Draft;
  runs: PastRun[];
}

function mayKeep({ text }: Draft): boolean {
  return text.length <= CHARACTERS_MAX && !SECRET.test(text);
}

export function recall(user: string): Kept {
  const kept: Kept | null = JSON.parse(sessionStorage.getItem(KEY) ?? "null");
  return kept?.user === user ? kept : { user, runs: [] };
}

export function keep(user: string, draft: Draft, runs: PastRun[]): void {
  try {
    sessionStorage.setItem(
      KEY,
      JSON.stringify({ user, draft: mayKeep(draft) ? draft : { ...draft, text: "" }, runs }),
    );
  } catch {
    // The storage is full. The page works without it.
  }
}

export function forgetQueries(): void {
  sessionStorage.removeItem(KEY);
}

export function withRun(runs: PastRun[], run: Draft): PastRun[] {
  if (!mayKeep(run) || !run.text.trim()) return runs;
  const others = runs.filter((past) => past.text !== run.text || past.database !== run.database);
  return [{ ...run, at_ms: Date.now() }, ...others].slice(0, RUNS_MAX);
}

export function History({
  runs,
  choose,
  clear,
}: {
  runs: PastRun[];
  choose: (run: Draft) => void;
  clear: () => void;
}) {
  if (runs.length === 0) return null;
  return (
    <details>
      <summary>History ({runs.length})</summary>
      <ul class="history" aria-label="History">
        {runs.map((past) => (
          <li key={past.at_ms}>
            <button type="button" onClick={() => choose(past)}>
              <code class="cut">{past.text}</code>
              <small class="quiet cut">
                {past.database}, {moment(past.at_ms)}
              </small>
            </button>
          </li>
        ))}
      </ul>
      <button type="button" onClick={clear}>
        Clear history
      </button>
    </details>
  );
}
