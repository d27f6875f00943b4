// Searches all names below a prefix, and shows the matches as they arrive.

import { useEffect, useState } from "preact/hooks";
import { count, counted, messageOf } from "../../shared/format";
import { Problem } from "../../shared/layout";
import { type Bytes, type Place, shown } from "./bytes";
import { Listing } from "./listing";
import { type Span, withPrefix } from "./spans";
import { readBatch } from "./store";

/** Names in one read. */
const NAMES = 5000;
/** Further matches are only counted. */
const KEPT_MAX = 20_000;
const BATCH = 100;

interface Progress {
  kept: Bytes[];
  found: number;
  searched: number;
  isDone: boolean;
  problem?: string;
}

const BEGUN: Progress = { kept: [], found: 0, searched: 0, isDone: false };

async function* search(spans: Span[], text: string): AsyncGenerator<Progress> {
  let { kept, found, searched } = BEGUN;
  let left = spans;
  try {
    do {
      const { kvs, rest } = await readBatch(left, { limit: NAMES, keys_only: true });
      const names = kvs.map(({ key }) => atob(key));
      const matches = names.filter((name) => shown(name).toLowerCase().includes(text));
      kept = [...kept, ...matches].slice(0, KEPT_MAX);
      [found, searched, left] = [found + matches.length, searched + names.length, rest];
      yield { kept, found, searched, isDone: left.length === 0 };
    } while (left.length > 0);
  } catch (error) {
    yield { kept, found, searched, isDone: true, problem: messageOf(error) };
  }
}

export function Matches({
  readable,
  place,
  text,
}: {
  readable: Span[];
  place: Place;
  text: string;
}) {
  const [{ kept, found, searched, isDone, problem }, setProgress] = useState(BEGUN);
  const [limit, setLimit] = useState(BATCH);
  useEffect(() => {
    let isCurrent = true;
    void (async () => {
      for await (const progress of search(withPrefix(readable, place.folder), text.toLowerCase())) {
        if (!isCurrent) return;
        setProgress(progress);
      }
    })();
    return () => {
      isCurrent = false;
    };
  }, [readable, place.folder, text]);
  return (
    <>
      <Problem>{problem && `The search ended early: ${problem}`}</Problem>
      <p role="status" class="quiet">
        {isDone ? "Found" : "Searching… So far"} {count(found)} among {counted(searched, "key")}
        {found > KEPT_MAX && `; the list has the first ${count(KEPT_MAX)}`}
      </p>
      <Listing
        items={kept.slice(0, limit).map((name) => ({ name, count: null }))}
        place={place}
        onMore={kept.length > limit && (() => setLimit(limit + BATCH))}
      />
    </>
  );
}
