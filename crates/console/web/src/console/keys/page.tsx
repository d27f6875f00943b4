// Browses and searches keys, beside the key that is open. A phone shows one of the two.

import { useCallback, useMemo, useState } from "preact/hooks";
import { counted } from "../../shared/format";
import { Card, Problem } from "../../shared/layout";
import { ActionButton } from "../actions";
import type { KeyRange } from "../api";
import { StaleNotice } from "../findings";
import { type Frame, isRoot, outage } from "../frame";
import { useRefreshed } from "../refresh";
import { type Bytes, fromLink, fromText, linkTo, type Place, shown, toText } from "./bytes";
import { OpenKey } from "./editor";
import { Listing, Path } from "./listing";
import { deleteKeys, exportKeys } from "./prefix";
import { Matches } from "./search";
import { type Span, spansOf, withPrefix } from "./spans";
import { readFolder } from "./tree";

/** A range counts all its keys, so a list may use only a fiftieth of the time. */
const REST_FACTOR = 50;
const BATCH = 100;

interface PageProps {
  item: string;
  frame: Frame;
  readable: KeyRange[] | null;
}

export function KeysPage({ item, frame, readable: ranges }: PageProps) {
  const place = useMemo(() => fromLink(item), [item]);
  const readable = useMemo(() => spansOf(ranges), [ranges]);
  return (
    <>
      <div class="title spread">
        <h1>Keys</h1>
        {place.key !== null && (
          <a class="when-stacked" href={linkTo("", place.folder)}>
            Back to the list
          </a>
        )}
      </div>
      <StaleNotice frame={frame} />
      <div class={`grid top-aligned ${place.key === null ? "" : "has-open-key"}`}>
        <Browser {...{ place, frame, readable }} />
        <div class="span-8 stack">
          {place.key === null ? (
            <NewKey key={place.folder} folder={place.folder} />
          ) : (
            <OpenKey key={place.key} name={place.key} frame={frame} />
          )}
        </div>
      </div>
    </>
  );
}

interface BrowserProps {
  place: Place;
  frame: Frame;
  readable: Span[];
}

function Browser({ place, frame, readable }: BrowserProps) {
  const [search, setSearch] = useState({ folder: "", text: "", number: 0 });
  const { folder } = place;
  const text = search.folder === folder ? search.text : "";
  const submit = (prefix: Bytes, text: string) => {
    setSearch({ folder: prefix, text, number: search.number + 1 });
    if (prefix !== folder) location.hash = linkTo("", prefix);
  };
  return (
    <Card
      title="Browse"
      span={4}
      note={place.key !== null && <a href={linkTo("", folder)}>New key</a>}
    >
      <SearchForm key={folder} folder={folder} text={text} onSearch={submit} />
      <Path folder={folder} />
      {text ? (
        <Matches key={search.number} {...{ readable, place, text }} />
      ) : (
        <Children key={folder} {...{ readable, place, frame }} />
      )}
      {!isRoot(frame) && (
        <p class="quiet">
          {readable.length > 0
            ? "You see the keys that your roles may read."
            : "Your roles may read no keys."}
        </p>
      )}
    </Card>
  );
}

function Children({ readable, place, frame }: BrowserProps) {
  const [limit, setLimit] = useState(BATCH);
  const { folder } = place;
  const read = useCallback(() => readFolder(readable, folder, limit), [readable, folder, limit]);
  const { value, problem } = useRefreshed(read, frame.store.revision, REST_FACTOR);
  if (!value) return problem ? <Problem>{problem}</Problem> : <p class="quiet">Loading…</p>;
  const { children, hasMore, count } = value;
  return (
    <>
      <Problem>{problem}</Problem>
      <Listing items={children} place={place} onMore={hasMore && (() => setLimit(limit + BATCH))} />
      <p class="row buttons">
        <span class="quiet">{counted(count, "key")}</span>
        <ActionButton
          disabled={count === 0}
          action={() => exportKeys(folder, withPrefix(readable, folder), count)}
        >
          Export
        </ActionButton>
        {folder !== "" && (
          <ActionButton
            disabled={count === 0 || outage(frame) !== null}
            action={() => deleteKeys(folder, count, isRoot(frame))}
          >
            Delete prefix
          </ActionButton>
        )}
      </p>
    </>
  );
}

interface SearchProps {
  folder: Bytes;
  text: string;
  onSearch: (prefix: Bytes, text: string) => void;
}

function SearchForm({ folder, text, onSearch }: SearchProps) {
  return (
    <form
      class="fields"
      onSubmit={(event) => {
        event.preventDefault();
        const fields = new FormData(event.currentTarget);
        const prefix = String(fields.get("prefix"));
        // The field may show escapes for bytes that it cannot hold.
        onSearch(prefix === shown(folder) ? folder : fromText(prefix), String(fields.get("text")));
      }}
    >
      <label>
        Prefix
        <input
          name="prefix"
          spellcheck={false}
          autocapitalize="none"
          defaultValue={shown(folder)}
        />
      </label>
      <label>
        Name contains
        <input name="text" spellcheck={false} autocapitalize="none" defaultValue={text} />
      </label>
      <button type="submit">Search</button>
    </form>
  );
}

export function NewKey({ folder }: { folder: Bytes }) {
  return (
    <Card title="Open or create a key">
      <form
        class="fields"
        onSubmit={(event) => {
          event.preventDefault();
          location.hash = linkTo(fromText(String(new FormData(event.currentTarget).get("key"))));
        }}
      >
        <label>
          Key name
          <input
            name="key"
            spellcheck={false}
            autocapitalize="none"
            defaultValue={toText(folder) ?? ""}
            required
          />
        </label>
        <button type="submit">Open</button>
      </form>
    </Card>
  );
}
