// Browses and searches keys, beside the key that is open.

import { useCallback, useMemo, useState } from "preact/hooks";
import { counted } from "../../shared/format";
import { Card, Problem } from "../../shared/layout";
import { type Bytes, fromLink, fromText, linkTo, shown } from "./bytes";
import { OpenKey } from "./editor";
import { useRefreshed } from "./refresh";
import { list, type Search } from "./store";

/** A range counts all its keys, so a list may use only a fiftieth of the time. */
const REST_FACTOR = 50;

interface PageProps {
  item: string;
  revision: number;
  hasJsonApi: boolean;
}

export function KeysPage({ item, revision, hasJsonApi }: PageProps) {
  const open = useMemo(() => fromLink(item), [item]);
  return (
    <>
      <div class="title">
        <h1>Keys</h1>
      </div>
      {hasJsonApi ? (
        <div class="grid top-aligned">
          <Browser open={open} revision={revision} />
          <div class="span-8 stack">
            {open === null ? <NewKey /> : <OpenKey key={open} name={open} revision={revision} />}
          </div>
        </div>
      ) : (
        <Problem>Keys need the JSON API, which --enable-grpc-gateway turns on.</Problem>
      )}
    </>
  );
}

function Browser({ open, revision }: { open: Bytes | null; revision: number }) {
  const [search, setSearch] = useState<Search>({ prefix: "", containing: "", from: "" });
  const { value, problem } = useRefreshed(
    useCallback(() => list(search), [search]),
    revision,
    REST_FACTOR,
  );
  const turn = (from: Bytes) => setSearch({ ...search, from });
  return (
    <Card title="Browse" span={4} note={<a href="#/keys">New key</a>}>
      <SearchForm onSearch={setSearch} />
      <Problem>
        {problem?.includes("permission") ? `${problem}: enter a prefix that you may read` : problem}
      </Problem>
      <ul class="keys" aria-label="Keys">
        {value?.keys.map((key) => (
          <li key={key}>
            <a href={linkTo(key)} aria-current={key === open ? "true" : undefined}>
              {shown(key)}
            </a>
          </li>
        ))}
      </ul>
      {value && (
        <p class="row">
          <span class="quiet">
            {counted(value.keys.length, "key")}
            {value.next !== null && " on this page"}
          </span>
          {search.from && (
            <button type="button" onClick={() => turn("")}>
              First page
            </button>
          )}
          {value.next !== null && (
            <button type="button" onClick={() => turn(value.next ?? "")}>
              Next page
            </button>
          )}
        </p>
      )}
    </Card>
  );
}

function SearchForm({ onSearch }: { onSearch: (search: Search) => void }) {
  return (
    <form
      class="fields"
      onSubmit={(event) => {
        event.preventDefault();
        const fields = new FormData(event.currentTarget);
        const prefix = fromText(String(fields.get("prefix")));
        onSearch({ prefix, containing: String(fields.get("containing")), from: "" });
      }}
    >
      <label>
        Prefix
        <input name="prefix" spellcheck={false} />
      </label>
      <label>
        Name contains
        <input name="containing" spellcheck={false} />
      </label>
      <button type="submit">Search</button>
    </form>
  );
}

function NewKey() {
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
          <input name="key" spellcheck={false} required />
        </label>
        <button type="submit">Open</button>
      </form>
    </Card>
  );
}
