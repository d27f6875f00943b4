// The earlier versions of a key since its creation, and the difference between two of them. Any of
// them can be restored.

import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { bytes, counted, messageOf } from "../../shared/format";
import { Card, Scroll } from "../../shared/layout";
import { type Action, ActionButton } from "../actions";
import { type Bytes, shown } from "./bytes";
import { diff } from "./diff";
import type { KeyProps } from "./editor";
import { read, type Version, write } from "./store";
import { toReadable } from "./value";

/** Each version costs a read, so they are loaded in batches. */
const BATCH = 10;
const VERSIONS_MAX = 200;
const LINES_MAX = 5000;
const SIGNS = { same: " ", removed: "−", added: "+" };

interface Loaded {
  /** The newest first. */
  versions: Version[];
  /** Why there are no older ones. */
  end?: string;
}

/** Reads only the versions that `known` lacks. */
async function load(
  name: Bytes,
  latest: Version,
  count: number,
  known: Version[],
): Promise<Loaded> {
  const versions = [latest];
  for (let oldest = latest; oldest.version > 1 && versions.length < count;) {
    const wanted = known[known.findIndex((it) => it.revision === oldest.revision) + 1 || -1];
    try {
      const earlier = wanted ?? (await read(name, oldest.revision - 1n));
      if (!earlier) break;
      versions.push(earlier);
      oldest = earlier;
    } catch (error) {
      const why = messageOf(error);
      return { versions, end: why.includes("compacted") ? "Older versions are compacted." : why };
    }
  }
  return { versions };
}

export function History({ name, latest, isReadOnly }: KeyProps<Version>) {
  const [count, setCount] = useState(BATCH);
  const [{ versions, end }, setLoaded] = useState<Loaded>({ versions: [latest] });
  const [chosen, choose] = useState<{ from?: Version; to?: Version }>({});
  const known = useRef(versions);
  known.current = versions;
  // biome-ignore lint/correctness/useExhaustiveDependencies: the revision identifies the version
  useEffect(() => {
    let isCurrent = true;
    void load(name, latest, count, known.current).then((it) => isCurrent && setLoaded(it));
    return () => {
      isCurrent = false;
    };
  }, [name, latest.revision, count]);
  const to = chosen.to ?? versions[0] ?? latest;
  const from = chosen.from ?? versions[1] ?? to;
  const hasOlder = !end && versions.at(-1)?.version !== 1 && count < VERSIONS_MAX;
  return (
    <Card title="History" note={end ?? counted(latest.version, "version")}>
      <div class="fields versions">
        <Choice
          label="From"
          versions={versions}
          chosen={from}
          choose={(from) => choose({ from, to })}
        />
        <Choice label="To" versions={versions} chosen={to} choose={(to) => choose({ from, to })} />
        {hasOlder && (
          <button type="button" onClick={() => setCount(count + BATCH)}>
            Load older
          </button>
        )}
        {from.revision !== latest.revision && (
          <ActionButton disabled={isReadOnly} action={() => restore(name, from, latest)}>
            {`Restore version ${from.version}`}
          </ActionButton>
        )}
      </div>
      <Difference from={from.value} to={to.value} label="Difference" />
    </Card>
  );
}

function restore(name: Bytes, old: Version, latest: Version): Action {
  return {
    title: `Restore version ${old.version} of ${shown(name)}?`,
    body: (
      <>
        <p>Its value becomes a new version, with these changes:</p>
        <Difference from={latest.value} to={old.value} label="Changes" />
      </>
    ),
    label: "Restore",
    effect: "changes",
    run: () => write(name, old.value, latest).then(() => `Restored version ${old.version}.`),
  };
}

interface ChoiceProps {
  label: string;
  versions: Version[];
  chosen: Version;
  choose: (version: Version) => void;
}

function Choice({ label, versions, chosen, choose }: ChoiceProps) {
  // New versions can push the chosen one out of the list.
  const all = versions.some((it) => it.revision === chosen.revision)
    ? versions
    : [...versions, chosen];
  return (
    <label>
      {label}
      <select
        value={String(chosen.revision)}
        onChange={(event) => choose(all[event.currentTarget.selectedIndex] ?? chosen)}
      >
        {all.map(({ revision, version, value }) => (
          <option key={String(revision)} value={String(revision)}>
            {`Revision ${revision} · version ${version} · ${bytes(value.length)}`}
          </option>
        ))}
      </select>
    </label>
  );
}

function Difference({ from, to, label }: { from: Bytes; to: Bytes; label: string }) {
  const changes = useMemo(() => {
    const [before, after] = [toReadable(from), toReadable(to)];
    // Values may differ only in their spaces or line ends.
    return before === after && from !== to ? diff(shown(from), shown(to)) : diff(before, after);
  }, [from, to]);
  const listed = changes.length > LINES_MAX ? changes.filter((it) => it.kind !== "same") : changes;
  return (
    <Scroll label={label}>
      <pre class="diff">
        {listed.slice(0, LINES_MAX).map(({ kind, line }, number) => (
          <span key={number} class={kind}>
            {`${SIGNS[kind]} ${line}\n`}
          </span>
        ))}
      </pre>
      {changes.length > LINES_MAX && (
        <p class="quiet">
          The values are long, so this shows only changed lines, up to {LINES_MAX}.
        </p>
      )}
    </Scroll>
  );
}
