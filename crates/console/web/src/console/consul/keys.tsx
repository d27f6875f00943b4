// Browses the keys of Consul's API, which are apart from etcd's.

import { useMemo, useState } from "preact/hooks";
import { bytes, counted } from "../../shared/format";
import { Card, Fact, Problem } from "../../shared/layout";
import { StaleNotice } from "../findings";
import type { Frame } from "../frame";
import { type Bytes, fromLink, fromText, linkTo, type Place, shown, toText } from "../keys/bytes";
import { Listing, Path } from "../keys/listing";
import { toReadable } from "../keys/value";
import { type Entry, type Folder, useRegistry } from "./api";

const PAGE = "consul-keys";

export function ConsulKeysPage({ item, frame }: { item: string; frame: Frame }) {
  const place = useMemo(() => fromLink(item), [item]);
  return (
    <>
      <div class="title spread">
        <h1>Consul keys</h1>
        {place.key !== null && (
          <a class="when-stacked" href={linkTo("", place.folder, PAGE)}>
            Back to the list
          </a>
        )}
        <p class="quiet">To change these keys, use Consul's API or its commands.</p>
      </div>
      <StaleNotice frame={frame} />
      <div class={`grid top-aligned ${place.key === null ? "" : "has-open-key"}`}>
        <Browser key={place.folder} place={place} frame={frame} />
        {place.key !== null && <Value key={`value ${place.key}`} name={place.key} frame={frame} />}
      </div>
    </>
  );
}

function Browser({ place, frame }: { place: Place; frame: Frame }) {
  const [from, setFrom] = useState("");
  const prefix = toText(place.folder) ?? "";
  const { value, problem } = useRegistry<Folder>(frame, { read: "folder", prefix, from });
  const items = (value?.children ?? []).map((it) => ({ ...it, name: fromText(it.name) }));
  return (
    <Card title="Browse" span={4} note={value && counted(value.count, "key")}>
      <Path folder={place.folder} page={PAGE} />
      <Problem>{problem}</Problem>
      <Listing items={items} place={place} page={PAGE} />
      {(from || value?.next) && (
        <p class="row">
          <button type="button" disabled={!from} onClick={() => setFrom("")}>
            First page
          </button>
          <button type="button" disabled={!value?.next} onClick={() => setFrom(value?.next ?? "")}>
            Next page
          </button>
        </p>
      )}
    </Card>
  );
}

function Value({ name, frame }: { name: Bytes; frame: Frame }) {
  const query = { read: "key", name: toText(name) ?? "" };
  const { value: entry, problem } = useRegistry<Entry | null>(frame, query);
  const text = useMemo(() => toReadable(entry?.value ?? ""), [entry]);
  const note = entry && `Index ${entry.modify_index} · ${bytes(entry.value.length)}`;
  return (
    <Card title="Value" span={8} note={entry === null ? "This key does not exist" : note}>
      <p class="key-name text">{shown(name)}</p>
      <Problem>{problem}</Problem>
      {entry && (
        <>
          <dl class="facts object">
            <Fact name="Flags" value={entry.flags} />
            <Fact name="Locked by session" value={entry.session || "none"} />
          </dl>
          <pre class="text block">{text}</pre>
        </>
      )}
    </Card>
  );
}
