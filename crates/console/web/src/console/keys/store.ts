// Reads and writes keys through etcd's JSON API. Revisions stay texts or big integers.

import { call } from "../api";
import { type Bytes, prefixEnd, shown } from "./bytes";

export const PAGE_KEYS = 100;
/** A search reads key names in pages of this size, and stops after this many pages. */
const SEARCH_KEYS = 1000;
const SEARCH_PAGES_MAX = 10;

export interface Version {
  value: Bytes;
  revision: bigint;
  version: number;
  lease: string | undefined;
}

export interface Listing {
  keys: Bytes[];
  /** Where the next page begins. */
  next: Bytes | null;
}

export interface Search {
  prefix: Bytes;
  containing: string;
  from: Bytes;
}

interface Range {
  kvs?: { key: string; value?: string; mod_revision: string; version: string; lease?: string }[];
  more?: boolean;
}

export async function list({ prefix, containing, from }: Search): Promise<Listing> {
  const keys: Bytes[] = [];
  const wanted = containing.toLowerCase();
  let next = from || prefix || "\0";
  for (let page = 0; page < SEARCH_PAGES_MAX; page++) {
    const { kvs = [], more } = await call<Range>("kv/range", {
      key: btoa(next),
      range_end: btoa(prefixEnd(prefix)),
      limit: wanted ? SEARCH_KEYS : PAGE_KEYS + 1,
      keys_only: true,
      serializable: true,
    });
    for (const key of kvs.map((it) => atob(it.key))) {
      if (keys.length === PAGE_KEYS) return { keys, next: key };
      if (shown(key).toLowerCase().includes(wanted)) keys.push(key);
      next = `${key}\0`;
    }
    if (!more) return { keys, next: null };
  }
  return { keys, next };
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
    lease: found.lease && BigInt(found.lease).toString(16),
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
    throw new Error("another client changed this key, so nothing was written");
  }
}
