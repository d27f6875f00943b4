// The plan of a statement. The node only explains the text, whatever it is.

import { useEffect, useState } from "preact/hooks";
import type { Refreshed } from "../console/refresh";
import { messageOf } from "../shared/format";
import { Card, Notice, Scroll } from "../shared/layout";
import { hasPlan, obstacle, plannable } from "./generic";
import { errand, Loaded } from "./reads";

export function Plan({ database, text }: { database: string; text: string }) {
  return (
    <Card title="Plan" note="With your rights and search path. The statement does not run">
      {hasPlan(text) ? (
        <Explained database={database} text={text} />
      ) : (
        <p class="quiet">Only queries and changes of rows have a plan.</p>
      )}
    </Card>
  );
}

function Explained({ database, text }: { database: string; text: string }) {
  const [draft, setDraft] = useState(text);
  const [asked, ask] = useState(obstacle(text) ? null : { text });
  const [plan, setPlan] = useState<Refreshed<string>>({});
  useEffect(() => {
    if (!asked) return;
    const ended = new AbortController();
    setPlan({});
    errand<"QUERY PLAN">(database, { plan: { text: plannable(asked.text) } }, ended.signal).then(
      ({ rows }) => setPlan({ value: rows.map((row) => row["QUERY PLAN"]).join("\n") }),
      (error) => ended.signal.aborted || setPlan({ problem: messageOf(error) }),
    );
    return () => ended.abort();
  }, [database, asked]);
  return (
    <>
      {asked ? (
        <Loaded read={plan}>
          {(lines) => (
            <Scroll label="Steps of the plan">
              <pre>{lines}</pre>
            </Scroll>
          )}
        </Loaded>
      ) : (
        <Notice>{obstacle(text)}</Notice>
      )}
      <details open={asked?.text !== text || plan.problem !== undefined}>
        <summary>Plan it with values</summary>
        <div class="stack">
          <textarea
            aria-label="Statement to plan"
            rows={4}
            spellcheck={false}
            value={draft}
            onInput={(event) => setDraft(event.currentTarget.value)}
          />
          <p class="row">
            <button type="button" onClick={() => ask({ text: draft })}>
              Show plan
            </button>
            <small class="quiet">Replace $1 and the others. Values can lead to another plan.</small>
          </p>
        </div>
      </details>
    </>
  );
}
