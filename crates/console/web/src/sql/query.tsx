// Runs statements as the user's role. It keeps its text and its query while another page is open.

import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { duration, messageOf } from "../shared/format";
import { Problem } from "../shared/layout";
import { call, NoAnswer } from "./api";
import { DatabasePicker, defaultDatabase } from "./databases";
import { Editor, type Names } from "./editor";
import type { Frame } from "./frame";
import { type Draft, History, keep, recall, withRun } from "./history";
import { errand, statement } from "./reads";
import { type Output, Results } from "./results";

type Run =
  | { state: "none" | "running" }
  | { state: "failed"; problem: string }
  | { state: "done"; text: string; output: Output };

async function send(database: string, text: string): Promise<Run> {
  try {
    return { state: "done", text, output: await call<Output>("query", { database, text }) };
  } catch (error) {
    const outcome =
      error instanceof NoAnswer ? "The statements may have committed" : "Nothing was run";
    return { state: "failed", problem: `${outcome}: ${messageOf(error)}.` };
  }
}

const NAMES =
  statement(`SELECT nspname AS schema, relname AS name, json_agg(attname ORDER BY attnum) AS columns
  FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace JOIN pg_attribute ON attrelid = c.oid
  WHERE relkind IN ('r', 'p', 'v', 'm') AND nspname !~ '^(pg_|information_schema$)'
    AND attnum > 0 AND NOT attisdropped GROUP BY nspname, relname LIMIT 1000`);

/** Reads the names for completion when the page opens, and after each run with DDL. */
function useNames(database: string | null, run: Run): Names | undefined {
  const [names, setNames] = useState<Names>();
  const lastDdl = useRef<Run | null>(null);
  if (run.state === "done" && /\b(create|alter|drop)\b/i.test(run.text)) lastDdl.current = run;
  // biome-ignore lint/correctness/useExhaustiveDependencies: DDL changes the answer
  useEffect(() => {
    if (database === null) return;
    const ended = new AbortController();
    const read = async () => {
      const { rows } = await errand<"schema" | "name" | "columns">(database, NAMES, ended.signal);
      const found: Names = Object.create(null);
      for (const { schema, name, columns } of rows) {
        const tables = found[String(schema)] ?? Object.create(null);
        tables[String(name)] = columns?.endsWith("]") ? JSON.parse(columns) : [];
        found[String(schema)] = tables;
      }
      return found;
    };
    // Without names, the editor still completes keywords.
    read().then(setNames, () => setNames(undefined));
    return () => ended.abort();
  }, [database, lastDdl.current]);
  return names;
}

export function QueryPage({ frame, isShown }: { frame: Frame; isShown: boolean }) {
  const [kept] = useState(() => recall(frame.user));
  const [text, setText] = useState(kept.draft?.text ?? "");
  const [database, setDatabase] = useState(kept.draft?.database ?? defaultDatabase(frame));
  const [runs, setRuns] = useState(kept.runs);
  useLayoutEffect(() => keep(kept.user, { database, text }, runs), [kept, database, text, runs]);
  const [run, setRun] = useState<Run>({ state: "none" });
  const results = useMemo(() => run.state === "done" && <Results {...run} />, [run]);
  const isRunning = run.state === "running";
  const names = useNames(isShown ? database : null, run);
  const choose = (earlier: Draft) => {
    setText(earlier.text);
    setDatabase(earlier.database);
  };
  const start = (text: string) => {
    if (isRunning) return;
    setRuns(withRun(runs, { database, text }));
    setRun({ state: "running" });
    void send(database, text).then(setRun);
  };
  // The query itself reports whether it has stopped.
  const cancel = () => call("cancel").catch(() => {});
  if (!isShown) return null;
  return (
    <>
      <div class="title spread">
        <h1>Query</h1>
        <DatabasePicker databases={frame.databases} chosen={database} choose={setDatabase} />
      </div>
      <div class="card">
        <Editor text={text} names={names} onChange={setText} onRun={start} />
        <div class="row">
          <button
            type="button"
            onClick={() => start(text)}
            class="primary"
            aria-disabled={isRunning}
          >
            Run
          </button>
          <button type="button" disabled={!isRunning} onClick={cancel}>
            Cancel
          </button>
          <output>
            {run.state === "done"
              ? `Took ${duration(run.output.took_ms)}`
              : isRunning && "Running…"}
          </output>
          <small class="quiet">
            Tab completes. Ctrl+Enter runs the text in a new session, for at most a minute.
          </small>
        </div>
        <History runs={runs} choose={choose} clear={() => setRuns([])} />
      </div>
      <Problem>{run.state === "failed" && run.problem}</Problem>
      {results}
    </>
  );
}
