// Sets of keys, as ordered spans that do not overlap. A request for any key that the user may not
// read fails, so every read is cut to the spans of the user's roles.

import type { KeyRange } from "../api";
import { type Bytes, prefixEnd } from "./bytes";

/** Greater than every key, because no byte has this value. */
const NO_END = "\u0100";

export interface Span {
  from: Bytes;
  /** The first key after it. */
  to: Bytes;
}

const endOf = (rangeEnd: Bytes) => (rangeEnd === "\0" ? NO_END : rangeEnd);

/** Null stands for all keys. */
export function spansOf(ranges: KeyRange[] | null): Span[] {
  const all = (ranges ?? [{ key: "", range_end: "\0" }]).map(({ key, range_end }) => ({
    from: key || "\0",
    to: range_end === "" ? `${key}\0` : endOf(range_end),
  }));
  const spans: Span[] = [];
  for (const span of all.sort((a, b) => Number(a.from > b.from) - Number(a.from < b.from))) {
    const last = spans.at(-1);
    if (!last || last.to < span.from) spans.push(span);
    else if (last.to < span.to) last.to = span.to;
  }
  return between(spans, "", NO_END);
}

function between(spans: Span[], from: Bytes, to: Bytes): Span[] {
  return spans
    .map((it) => ({ from: it.from > from ? it.from : from, to: it.to < to ? it.to : to }))
    .filter((it) => it.from < it.to);
}

export function withPrefix(spans: Span[], prefix: Bytes): Span[] {
  return between(spans, prefix, endOf(prefixEnd(prefix)));
}

export function afterPrefix(spans: Span[], prefix: Bytes): Span[] {
  return between(spans, endOf(prefixEnd(prefix)), NO_END);
}

export function afterKey(spans: Span[], key: Bytes): Span[] {
  return between(spans, `${key}\0`, NO_END);
}

/** The fields of a request in the JSON API. */
export function toRequest({ from, to }: Span): { key: string; range_end: string } {
  return { key: btoa(from), range_end: btoa(to === NO_END ? "\0" : to) };
}
