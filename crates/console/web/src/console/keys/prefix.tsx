// Exports and deletes all keys with a prefix.

import { bytes, counted } from "../../shared/format";
import { type Action, Field } from "../actions";
import { call } from "../api";
import { download } from "../download";
import { type Bytes, prefixEnd, shown } from "./bytes";
import type { Span } from "./spans";
import { readBatch } from "./store";

/** Keys with their values in one read. */
const BATCH = 200;
const EXPORT_BYTES_MAX = 512 << 20;

export function exportKeys(prefix: Bytes, spans: Span[], count: number): Action {
  return {
    title: prefix ? `Export ${shown(prefix)}?` : "Export all keys?",
    body: (
      <p>
        The file has {counted(count, "key")} at one revision, as JSON with keys and values in
        base64.
      </p>
    ),
    label: "Export",
    effect: "reads",
    run: async ({ report, signal }) => {
      const parts: Blob[] = [];
      let [left, revision, exported, size] = [spans, "", 0, 0];
      while (left.length > 0) {
        const batch = await readBatch(left, { limit: BATCH, revision: revision || "0" });
        signal.throwIfAborted();
        const lines = batch.kvs.map((it) => `${exported++ ? "," : ""}\n${JSON.stringify(it)}`);
        const part = new Blob(lines);
        parts.push(part);
        [left, revision, size] = [batch.rest, revision || batch.revision, size + part.size];
        if (size > EXPORT_BYTES_MAX) {
          throw new Error(`an export has at most ${bytes(EXPORT_BYTES_MAX)}: download a backup`);
        }
        report(counted(exported, "key"));
      }
      return download("keys", "json", [`{"revision":"${revision}","kvs":[`, ...parts, "\n]}\n"]);
    },
  };
}

/** `readsAll` is false if the prefix may have keys that the user cannot count. */
export function deleteKeys(prefix: Bytes, count: number, readsAll: boolean): Action {
  return {
    title: `Delete ${shown(prefix)}?`,
    body: (
      <>
        <p>
          This deletes every key with this prefix: {counted(count, "key")} at the moment
          {!readsAll && ", and any that you may write but not read"}.
        </p>
        <Field label="Type the prefix to confirm" name="prefix" />
      </>
    ),
    label: "Delete",
    effect: "destroys",
    run: async ({ field }) => {
      if (field("prefix") !== shown(prefix)) throw new Error("that is not the prefix");
      const request = { key: btoa(prefix), range_end: btoa(prefixEnd(prefix)) };
      const { deleted = 0 } = await call<{ deleted?: string }>("kv/deleterange", request);
      return `Deleted ${counted(Number(deleted), "key")}.`;
    },
  };
}
