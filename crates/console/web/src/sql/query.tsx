// Runs statements as the user's role. It keeps its text and its query while another page is open.

import { useMemo, useState } from "preact/hooks";
import { duration, messageOf } from "../shared/format";
import { Problem } from "../shared/layout";
import { call, NoAnswer } from "./api";
import { DatabasePicker, defaultDatabase } from "./databases";
import type { Frame } from "./frame";
import { type Output, Results } from "./results";

type Run =
  | { state: "none" | "running" }
  | { state: "failed"; problem: string }
  | { state: "done"; text: string; output: Output };

async function send(database: string | undefined, text: string): Promise<Run> {
  try {
    return { state: "done", text, output: await call<Output>("query", { database, text }) };
  } catch (error) {
    const outcome =
      error instanceof NoAnswer ? "The statements may have committed" : "Nothing was run";
    return { state: "failed", problem: `${outcome}: ${messageOf(error)}.` };
  }
}

export function QueryPage({ frame, isShown }: { frame: Frame; isShown: boolean }) {
  const [text, setText] = useState("");
  const [database, setDatabase] = useState(defaultDatabase(frame));
  const [run, setRun] = useState<Run>({ state: "none" });
  const results = useMemo(() => run.state === "done" && <Results {...run} />, [run]);
  const isRunning = run.state === "running";
  const start = (event: Event) => {
    event.preventDefault();
    if (isRunning) return;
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
      <form class="card" onSubmit={start}>
        <textarea
          aria-label="SQL"
          placeholder="SELECT version();"
          rows={8}
          spellcheck={false}
          autocapitalize="off"
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
          onKeyDown={(it) => it.key === "Enter" && (it.ctrlKey || it.metaKey) && start(it)}
        />
        <div class="row">
          <button type="submit" class="primary" aria-disabled={isRunning}>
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
            Ctrl+Enter runs the text in a new session, for at most a minute.
          </small>
        </div>
      </form>
      <Problem>{run.state === "failed" && run.problem}</Problem>
      {results}
    </>
  );
}
