// Shows, edits and deletes the value of one key.

import { useCallback, useState } from "preact/hooks";
import { bytes, messageOf } from "../../shared/format";
import { Card, Problem } from "../../shared/layout";
import { type Bytes, fromText, shown, toEditable } from "./bytes";
import { History } from "./history";
import { useRefreshed } from "./refresh";
import { read, type Version, write } from "./store";

/** Reading one key is cheap. */
const REST_FACTOR = 3;

/** The text in the field, and the version that it began with. */
interface Draft {
  text: string;
  isBase64: boolean;
  base: Version | null;
}

export function OpenKey({ name, revision }: { name: Bytes; revision: number }) {
  const [writes, setWrites] = useState(0);
  // biome-ignore lint/correctness/useExhaustiveDependencies: each write causes a read at once
  const readLatest = useCallback(() => read(name), [name, writes]);
  const { value: latest, problem } = useRefreshed(readLatest, revision, REST_FACTOR);
  return (
    <>
      <Card
        title="Value"
        note={latest === null ? "This key does not exist" : latest && describe(latest)}
      >
        <p class="key-name text">{shown(name)}</p>
        <Problem>{problem}</Problem>
        {latest !== undefined && (
          <Editor name={name} latest={latest} onWritten={() => setWrites(writes + 1)} />
        )}
      </Card>
      {latest && <History name={name} latest={latest} />}
    </>
  );
}

function describe({ revision, version, value, lease }: Version): string {
  const facts = [`Revision ${revision}`, `version ${version}`, bytes(value.length)];
  return [...facts, ...(lease ? [`lease ${lease}`] : [])].join(" · ");
}

function draftOf(base: Version | null): Draft {
  const text = toEditable(base?.value ?? "");
  return { text: text ?? btoa(base?.value ?? ""), isBase64: text === null, base };
}

function bytesOf({ text, isBase64 }: Draft): Bytes {
  try {
    return isBase64 ? atob(text) : fromText(text);
  } catch {
    throw new Error("the value is not valid base64");
  }
}

interface EditorProps {
  name: Bytes;
  latest: Version | null;
  onWritten: () => void;
}

/** Follows the latest version until the user types. */
function Editor({ name, latest, onWritten }: EditorProps) {
  const [edited, setEdited] = useState<Draft | null>(null);
  const [outcome, setOutcome] = useState<{ done?: string; problem?: string }>({});
  const draft = edited ?? draftOf(latest);
  const edit = (draft: Draft | null) => {
    setEdited(draft);
    setOutcome({});
  };
  const change = async (value: () => Bytes | null, done: string) => {
    try {
      await write(name, value(), draft.base);
      setEdited(null);
      setOutcome({ done });
    } catch (error) {
      setOutcome({ problem: messageOf(error) });
    }
    onWritten();
  };
  const remove = () => confirm(`Delete ${shown(name)}?`) && change(() => null, "Deleted");
  return (
    <>
      <label>
        {draft.isBase64 ? "Content in base64, because it is not plain text" : "Content"}
        <textarea
          rows={8}
          spellcheck={false}
          value={draft.text}
          onInput={(event) => edit({ ...draft, text: event.currentTarget.value })}
        />
      </label>
      <Problem>{outcome.problem}</Problem>
      <p class="row">
        <button type="button" class="primary" onClick={() => change(() => bytesOf(draft), "Saved")}>
          Save
        </button>
        <button type="button" disabled={!edited} onClick={() => edit(null)}>
          Discard changes
        </button>
        <button type="button" disabled={!latest} onClick={remove}>
          Delete
        </button>
        <span role="status" class="quiet">
          {outcome.done}
        </span>
      </p>
    </>
  );
}
