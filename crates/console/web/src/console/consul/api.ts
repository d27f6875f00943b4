// Reads the data of Consul's API. crates/console/src/registry.rs has the same types.

import { useCallback } from "preact/hooks";
import { callConsole } from "../api";
import type { Frame } from "../frame";
import { type Refreshed, useRefreshed } from "../refresh";

const REST_FACTOR = 20;

export type Health = "passing" | "warning" | "critical";

export interface Listed<T> {
  /** Also beyond the limit of the list. */
  count: number;
  listed: T[];
}

export interface Instance {
  id: string;
  node: string;
  address: string;
  port: number;
  tags: string[];
  health: Health;
}

export interface Nodes {
  nodes: Listed<{ name: string; address: string }>;
  sessions: Listed<{ id: string; node: string; lifetime_ms: number }>;
}

export interface Folder {
  count: number;
  children: { name: string; count: number | null }[];
  /** The first name beyond the limit. */
  next: string | null;
}

export interface Entry {
  value: string;
  flags: string;
  session: string;
  modify_index: number;
}

/** Reads again whenever this member has applied an entry. */
export function useRegistry<T>(frame: Frame, query: Record<string, string>): Refreshed<T> {
  const text = JSON.stringify(query);
  const read = useCallback(() => callConsole<T>("registry", JSON.parse(text)), [text]);
  const applied = frame.members.find((it) => it.id === frame.own)?.status?.applied;
  return useRefreshed(read, applied ?? 0, REST_FACTOR);
}
