// Browses and edits keys, with the console's list and editor.

import { useMemo } from "preact/hooks";
import { type Bytes, fromLink, fromText, linkTo, shown, toText } from "../console/keys/bytes";
import { Editor } from "../console/keys/editor";
import { Listing, Path } from "../console/keys/listing";
import { NewKey } from "../console/keys/page";
import { CONFLICT, type Version } from "../console/keys/store";
import { bytes } from "../shared/format";
import { Card, Fact, Problem } from "../shared/layout";
import { request } from "./api";
import type { Session } from "./catalog";
import { useEach, useLive } from "./live";
import { link, Title, text, usePage } from "./parts";

interface Entry {
  /** In base64; null if empty. */
  Value: string | null;
  Flags: string;
  Session?: string;
  ModifyIndex: number;
}

/** Slashes are escaped too, or the browser would resolve `a/../b` to another key. */
function pathOf(name: Bytes): string {
  return `kv/${encodeURIComponent(toText(name) ?? name)}`;
}

export function KeysView({ item }: { item: string }) {
  const { key, folder } = fromLink(item);
  return <Folder key={folder} name={key} folder={folder} />;
}

function Folder({ name, folder }: { name: Bytes | null; folder: Bytes }) {
  const live = useLive<string[]>(`${pathOf(folder)}?keys&separator=/`);
  const { rows, controls } = usePage("keys", live.value === null ? [] : live.value, (it) => [it]);
  const items = rows
    .map(fromText)
    .map((name) => (name.endsWith("/") && name !== folder ? { name } : { name, count: null }));
  const top = linkTo("", folder);
  return (
    <>
      <Title text="Keys" queries={[live]} />
      {name !== null && (
        <a class="when-stacked" href={top}>
          Back to the list
        </a>
      )}
      <div class={`grid top-aligned ${name === null ? "" : "has-open-key"}`}>
        <Card title="Browse" span={4} note={name !== null && <a href={top}>New key</a>}>
          <Path folder={folder} />
          {controls}
          <Listing items={items} place={{ key: name, folder }} />
        </Card>
        <div class="span-8 stack">
          {name === null ? <NewKey folder={folder} /> : <OpenKey key={name} name={name} />}
        </div>
      </div>
    </>
  );
}

function OpenKey({ name }: { name: Bytes }) {
  const { value, problem, answers } = useLive<Entry[]>(pathOf(name));
  const entry = value?.[0];
  const holders = useEach<Session[]>(
    "session/info/",
    entry?.Session ? [entry.Session] : [],
    answers,
  );
  const holder = holders.value?.get(entry?.Session ?? "")?.[0];
  const latest = useMemo((): Version | null => {
    if (!entry) return null;
    const revision = BigInt(entry.ModifyIndex);
    return { value: atob(entry.Value ?? ""), revision, version: 0, lease: undefined };
  }, [entry]);
  const write = async (key: Bytes, value: Bytes | null, base: Version | null) => {
    const body = value === null ? null : Uint8Array.from(value, (byte) => byte.charCodeAt(0));
    // A write without the flags would clear them.
    const path = `${pathOf(key)}?cas=${base?.revision ?? 0}&flags=${entry?.Flags ?? 0}`;
    const answer = await request<boolean>(path, { method: body ? "PUT" : "DELETE", body });
    if (!answer.value) throw new Error(CONFLICT);
  };
  const note = latest && `Index ${latest.revision} · ${bytes(latest.value.length)}`;
  return (
    <Card title="Value" note={value === null ? "This key does not exist" : note}>
      <p class="key-name text">{shown(name)}</p>
      <Problem>{problem}</Problem>
      {entry && (
        <dl class="properties">
          <Fact name="Flags" value={entry.Flags} />
          <Fact name="Locked by" value={entry.Session ? link("sessions", entry.Session) : "–"} />
          {holder && <Fact name="Session name" value={text(holder.Name || "–")} />}
          {holder && <Fact name="Node" value={link("nodes", holder.Node)} />}
        </dl>
      )}
      {value !== undefined && <Editor {...{ name, latest, write }} isReadOnly={false} />}
    </Card>
  );
}
