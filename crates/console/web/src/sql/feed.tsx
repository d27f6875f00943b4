// Follows the changes of tables. It pauses while another page is open, and then resumes.

import { useEffect, useRef, useState } from "preact/hooks";
import { count } from "../shared/format";
import { Scroll } from "../shared/layout";
import { type Connection, RETRY_MS, read } from "../shared/stream";
import { headers } from "./api";
import { DatabasePicker, defaultDatabase } from "./databases";
import type { Frame } from "./frame";
import { Message, type Report } from "./results";

const ROWS_MAX = 200;
/** A busy feed must not redraw the page for each row. */
const REDRAW_MS = 100;
/** The errors of a node that stops, or cannot reach the others. */
const PASSING = /^(57P|58000)/;
const STATES: Record<Connection, string> = {
  connecting: "Connecting…",
  live: "Following",
  lost: "Reconnecting…",
  full: "The node serves too many pages. Retrying…",
  refused: "Your login has ended",
};

type Text = string | null;
type Change = [position: string, operation: string, table: Text, old: Text, now: Text];

interface Feed {
  wish: { database: string; tables: string; filter: string; initial: boolean; after?: string };
  /** Newest first. */
  rows: Change[];
  connection: Connection;
  error?: Report;
}

function receive(feed: Feed, line: Change | Report) {
  if (!Array.isArray(line)) {
    if (!PASSING.test(line.code)) feed.error = line;
    return;
  }
  const [after, operation] = line;
  feed.connection = "live";
  if (operation !== "progress") feed.rows = [line, ...feed.rows.slice(0, ROWS_MAX - 1)];
  if (["commit", "progress"].includes(operation))
    feed.wish = { ...feed.wish, after, initial: false };
}

async function follow(feed: Feed, ended: AbortSignal, changed: () => void) {
  while (!ended.aborted && !feed.error && feed.connection !== "refused") {
    // The node sends an unfinished transaction again.
    const complete = feed.rows.findIndex(([, operation]) => operation === "commit");
    feed.rows = complete < 0 ? [] : feed.rows.slice(complete);
    const request = { method: "POST", headers: headers(), body: JSON.stringify(feed.wish) };
    feed.connection = await read<Change | Report>("/console/api/feed", request, ended, (line) => {
      if (!ended.aborted) receive(feed, line);
      changed();
    });
    changed();
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

function useFollowing(feed: Feed | undefined) {
  const [, setDraws] = useState(0);
  const timer = useRef<number | undefined>(undefined);
  useEffect(() => {
    if (!feed) return;
    const ended = new AbortController();
    void follow(feed, ended.signal, () => {
      timer.current ??= window.setTimeout(() => {
        timer.current = undefined;
        setDraws((draws) => draws + 1);
      }, REDRAW_MS);
    });
    return () => ended.abort();
  }, [feed]);
}

export function FeedPage({ frame, isShown }: { frame: Frame; isShown: boolean }) {
  const database = defaultDatabase(frame) ?? "";
  const [wish, setWish] = useState({ database, tables: "", filter: "", initial: false });
  const [feed, setFeed] = useState<Feed>();
  const [isPaused, setIsPaused] = useState(false);
  useFollowing(isShown && !isPaused ? feed : undefined);
  const start = (event: Event) => {
    event.preventDefault();
    setIsPaused(false);
    setFeed({ wish, rows: [], connection: "connecting" });
  };
  const field = (name: "tables" | "filter", label: string, placeholder: string) => (
    <label>
      {label}
      <input
        placeholder={placeholder}
        spellcheck={false}
        autocapitalize="off"
        maxLength={600}
        value={wish[name]}
        onInput={(it) => setWish({ ...wish, [name]: it.currentTarget.value })}
      />
    </label>
  );
  const isOpen = feed && !feed.error;
  if (!isShown) return null;
  return (
    <>
      <div class="title spread">
        <h1>Feed</h1>
        <DatabasePicker
          databases={frame.databases}
          chosen={wish.database}
          choose={(database) => setWish({ ...wish, database })}
        />
      </div>
      <form class="card feed-form" onSubmit={start}>
        <div class="row">
          {field("tables", "Tables", "All, or for example: orders, items")}
          {field("filter", "Filter", "None, or for example: total > 100")}
        </div>
        <div class="row">
          <button type="submit" class="primary">
            Follow
          </button>
          <button type="button" disabled={!isOpen} onClick={() => setIsPaused(!isPaused)}>
            {isPaused ? "Resume" : "Pause"}
          </button>
          <output>{isOpen && (isPaused ? "Paused" : STATES[feed.connection])}</output>
          <label class="row">
            <input
              type="checkbox"
              checked={wish.initial}
              onChange={(it) => setWish({ ...wish, initial: it.currentTarget.checked })}
            />
            Current rows first
          </label>
        </div>
      </form>
      {feed?.error && <Message report={{ ...feed.error, position: null }} text="" />}
      {feed && (isOpen || feed.rows.length > 0) && <Changes rows={feed.rows} />}
    </>
  );
}

function Changes({ rows }: { rows: Change[] }) {
  if (rows.length === 0) return <p class="quiet">No changes yet.</p>;
  return (
    <div class="card result feed">
      <div class="heading">
        <h2>Changes</h2>
        <span class="quiet">Newest first, up to {count(ROWS_MAX)}</span>
      </div>
      <Scroll label="Changes">
        <table>
          <thead>
            <tr>
              {["Operation", "Table", "Old", "New"].map((it) => (
                <th key={it} scope="col">
                  {it}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.map(([position, operation, ...values], at) => (
              <tr key={at} class={operation === "commit" ? "commit" : undefined}>
                <td>{operation}</td>
                {operation === "commit" ? (
                  <td colSpan={3}>at position {position}</td>
                ) : (
                  values.map((value, at) => <td key={at}>{value}</td>)
                )}
              </tr>
            ))}
          </tbody>
        </table>
      </Scroll>
    </div>
  );
}
