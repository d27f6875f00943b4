// Reads and writes keys through etcd's JSON API. Revisions stay texts or big integers.

import { call, toHex } from "../api";
import type { Bytes } from "./bytes";
import { afterKey, type Span, toRequest } from "./spans";

export const CONFLICT = "another client changed this key, so nothing was written";

export interface Version {
  value: Bytes;
  revision: bigint;
  version: number;
  lease: string | undefined;
}

/** As in the JSON API. */
interface Range {
  header: { revision: string };
  kvs?: { key: string; value?: string; mod_revision: string; version: string; lease?: string }[];
  more?: boolean;
  count?: string;
}

export interface Batch {
  kvs: NonNullable<Range["kvs"]>;
  /** The store's revision at that time. */
  revision: string;
  /** What remains to be read. */
  rest: Span[];
}

/** Reads the first keys of the first span. `options` are fields of the request. */
export async function readBatch(spans: Span[], options: object): Promise<Batch> {
  const [first, ...others] = spans;
  if (!first) return { kvs: [], revision: "0", rest: [] };
  const request = { ...toRequest(first), ...options, serializable: true };
  const { header, kvs = [], more } = await call<Range>("kv/range", request);
  const rest = more ? afterKey(spans, atob(kvs.at(-1)?.key ?? "")) : others;
  return { kvs, revision: header.revision, rest };
}

export async function countKeys(spans: Span[]): Promise<number> {
  let sum = 0;
  for (const span of spans) {
    const request = { ...toRequest(span), count_only: true, serializable: true };
    sum += Number((await call<Range>("kv/range", request)).count ?? 0);
  }
  return sum;
}

/** Reads this member's copy, so that keys stay readable without a quorum. */
export async function read(key: Bytes, revision = 0n): Promise<Version | null> {
  const request = { key: btoa(key), revision: String(revision), serializable: true };
  const found = (await call<Range>("kv/range", request)).kvs?.[0];
  if (!found) return null;
  return {
    value: atob(found.value ?? ""),
    revision: BigInt(found.mod_revision),
    version: Number(found.version),
    lease: found.lease && toHex(found.lease),
  };
}

/** Writes a value, or deletes the key for null, unless the key has changed since `base`. */
export async function write(key: Bytes, value: Bytes | null, base: Version | null): Promise<void> {
  const change =
    value === null
      ? { request_delete_range: { key: btoa(key) } }
      : { request_put: { key: btoa(key), value: btoa(value), ignore_lease: Boolean(base?.lease) } };
  const unchanged = { key: btoa(key), target: "MOD", mod_revision: String(base?.revision ?? 0) };
  const request = { compare: [unchanged], success: [change] };
  if (!(await call<{ succeeded?: boolean }>("kv/txn", request)).succeeded) {
    throw new Error(CONFLICT);
  }
}
