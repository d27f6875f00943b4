// Shows, edits and deletes the value of one key.

import { useCallback, useMemo, useState } from "preact/hooks";
import { bytes, messageOf } from "../../shared/format";
import { Card, Fact, Problem } from "../../shared/layout";
import { type Action, ActionButton } from "../actions";
import { type Frame, outage } from "../frame";
import { noteChange, useRefreshed } from "../refresh";
import { type Bytes, shown } from "./bytes";
import { type Draft, useDraft } from "./draft";
import { History } from "./history";
import { describeObject } from "./kubernetes";
import { CONFLICT, read, type Version, write } from "./store";
import { type Form, formOf, fromField, toField } from "./value";

/** Reading one key is cheap. */
const REST_FACTOR = 3;
const [ROWS_MIN, ROWS_MAX] = [6, 20];
const LABELS: Record<Form, string> = {
  text: "Content",
  crlf: "Content; saving ends every line with CRLF",
  json: "Content; saving puts the JSON on one line again",
  base64: "Content in base64, because it is not plain text",
};

export function OpenKey({ name, frame }: { name: Bytes; frame: Frame }) {
  const readLatest = useCallback(() => read(name), [name]);
  const { value: latest, problem } = useRefreshed(readLatest, frame.store.revision, REST_FACTOR);
  const object = useMemo(() => describeObject(latest?.value ?? ""), [latest]);
  const isReadOnly = outage(frame) !== null;
  return (
    <>
      <Card
        title="Value"
        note={latest === null ? "This key does not exist" : latest && <Summary version={latest} />}
      >
        <p class="key-name text">{shown(name)}</p>
        <Problem>{problem}</Problem>
        {object.length > 0 && (
          <dl class="facts object">
            {object.map(([name, value]) => (
              <Fact key={name} name={name} value={value} />
            ))}
          </dl>
        )}
        {latest !== undefined && <Editor {...{ name, latest, isReadOnly, write }} />}
      </Card>
      {latest && <History {...{ name, latest, isReadOnly }} />}
    </>
  );
}

function Summary({ version: { revision, version, value, lease } }: { version: Version }) {
  return (
    <>
      {`Revision ${revision} · version ${version} · ${bytes(value.length)}`}
      {lease && " · "}
      {lease && <a href={`#/leases/${lease}`}>lease {lease}</a>}
    </>
  );
}

export interface KeyProps<V> {
  name: Bytes;
  latest: V;
  isReadOnly: boolean;
}

interface EditorProps extends KeyProps<Version | null> {
  /** Consul's keys have their own. */
  write: typeof write;
}

/** Follows the latest version until the user types. */
export function Editor({ name, latest, isReadOnly, write }: EditorProps) {
  const [edited, setEdited] = useDraft(name);
  const [outcome, setOutcome] = useState<{ done?: string; problem?: string; isBusy?: true }>({});
  const edit = (draft: Draft | null) => {
    setEdited(draft);
    setOutcome({});
  };
  const save = async (base: Version | null) => {
    const { text, form } = edited ?? { text: "", form: "text" };
    setOutcome({ isBusy: true });
    try {
      await write(name, fromField(text, form, edited?.base?.value ?? ""), base);
      setEdited(null);
      setOutcome({ done: "Saved" });
    } catch (error) {
      setOutcome({ problem: messageOf(error) });
    }
    noteChange();
  };
  const remove = (): Action => ({
    title: `Delete ${shown(name)}?`,
    body: <p>The console cannot restore a deleted key.{edited && " Your edit is discarded."}</p>,
    label: "Delete",
    effect: "destroys",
    run: async () => {
      await write(name, null, latest);
      edit(null);
      return "Deleted the key.";
    },
  });
  const canSave = !isReadOnly && !outcome.isBusy && (edited !== null || latest === null);
  return (
    <>
      <Content latest={latest} edited={edited} isBusy={outcome.isBusy} onEdit={edit} />
      <Problem>{outcome.problem}</Problem>
      <p class="row">
        <button
          type="button"
          class="primary"
          disabled={!canSave}
          onClick={() => save(edited?.base ?? null)}
        >
          Save
        </button>
        {outcome.problem === CONFLICT && (
          <button type="button" onClick={() => save(latest)}>
            Overwrite their change
          </button>
        )}
        <button type="button" disabled={!edited} onClick={() => edit(null)}>
          Discard changes
        </button>
        <ActionButton disabled={!latest || isReadOnly} action={remove}>
          Delete
        </ActionButton>
        <span role="status" class="quiet">
          {outcome.done}
        </span>
      </p>
    </>
  );
}

interface ContentProps {
  latest: Version | null;
  edited: Draft | null;
  isBusy?: boolean;
  onEdit: (draft: Draft) => void;
}

function Content({ latest, edited, isBusy, onEdit }: ContentProps) {
  const [isRaw, setIsRaw] = useState(false);
  const base = edited ? edited.base : latest;
  const natural = useMemo(() => formOf(base?.value ?? ""), [base]);
  const unedited = useMemo((): Draft => {
    const form = natural === "json" && isRaw ? "text" : natural;
    return { text: toField(base?.value ?? "", form), form, base };
  }, [base, natural, isRaw]);
  const draft = edited ?? unedited;
  const setFormatted = (isFormatted: boolean) => {
    setIsRaw(!isFormatted);
    if (edited) onEdit({ ...edited, form: isFormatted ? "json" : "text" });
  };
  return (
    <>
      <label>
        {LABELS[draft.form]}
        <textarea
          rows={Math.max(draft.text.split("\n", ROWS_MAX).length, ROWS_MIN)}
          spellcheck={false}
          readOnly={isBusy}
          value={draft.text}
          onInput={(event) => onEdit({ ...draft, text: event.currentTarget.value })}
        />
      </label>
      {natural === "json" && (
        <label class="row">
          <input
            type="checkbox"
            checked={draft.form === "json"}
            onChange={(event) => setFormatted(event.currentTarget.checked)}
          />
          Format JSON
        </label>
      )}
    </>
  );
}
