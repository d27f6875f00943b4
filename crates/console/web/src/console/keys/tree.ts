// Treats the slashes in keys as folders.

import type { Bytes } from "./bytes";
import { afterPrefix, type Span, withPrefix } from "./spans";
import { countKeys, readBatch } from "./store";

/** Names in one read. A folder with more keys is counted by the member, and then skipped. */
const NAMES = 300;

/** A key, or a folder with the number of its keys. */
export interface Child {
  name: Bytes;
  count: number | null;
}

export interface Folder {
  children: Child[];
  hasMore: boolean;
  /** All keys with the prefix. */
  count: number;
}

export async function readFolder(readable: Span[], prefix: Bytes, limit: number): Promise<Folder> {
  const [all, children] = [withPrefix(readable, prefix), [] as Child[]];
  for (let left = all; left.length > 0 && children.length <= limit;) {
    const { kvs, rest } = await readBatch(left, { limit: NAMES, keys_only: true });
    for (const { key } of kvs) add(children, atob(key), prefix);
    left = rest;
    const last = children.at(-1);
    if (last?.count) {
      last.count += await countKeys(withPrefix(left, last.name));
      left = afterPrefix(left, last.name);
    }
  }
  const hasMore = children.length > limit;
  const count = hasMore
    ? await countKeys(all)
    : children.reduce((sum, it) => sum + (it.count ?? 1), 0);
  return { children: children.slice(0, limit), hasMore, count };
}

function add(children: Child[], key: Bytes, prefix: Bytes): void {
  const [slash, last] = [key.indexOf("/", prefix.length), children.at(-1)];
  if (slash < 0) children.push({ name: key, count: null });
  else if (last?.count && key.startsWith(last.name)) last.count++;
  else children.push({ name: key.slice(0, slash + 1), count: 1 });
}
