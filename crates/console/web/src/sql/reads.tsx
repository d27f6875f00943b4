// What pages read beside their frames: SQL with the user's rights, and the node's reports.

import type { ComponentChildren } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { type Refreshed, useRefreshed } from "../console/refresh";
import { Card, Problem, Table } from "../shared/layout";
import { call } from "./api";
import { OUTCOME_UNKNOWN, type Output } from "./results";

export const REPORT_MS = 3000;
/** Longer, because these reads count among the statements of the cluster. */
export const SQL_MS = 15_000;
const REST_FACTOR = 3;

export type Row<Column extends string> = Record<Column, string | null>;

export interface Answer<Column extends string> {
  rows: Row<Column>[];
  warnings: string[];
}

/** Runs a statement, a plan or a backup in a new session. Throws its error. */
export async function errand<Column extends string>(
  database: string,
  work: object,
  signal?: AbortSignal,
): Promise<Answer<Column>> {
  const { items } = await call<Pick<Output, "items">>("errand", { database, ...work }, signal);
  const answer: Answer<Column> = { rows: [], warnings: [] };
  for (const item of items) {
    if ("rows" in item) {
      const named = item.rows.map((row) =>
        item.columns.map((column, at) => [column.name, row[at]]),
      );
      answer.rows = named.map((fields) => Object.fromEntries(fields));
    } else if (item.severity === "ERROR") {
      // These words make a dialog report an unknown outcome, and not a failure.
      const doubt = item.code === OUTCOME_UNKNOWN && "the cluster did not answer";
      const parts = [doubt, item.message, item.detail, item.hint];
      throw new Error(parts.flatMap((part) => (part ? part.replace(/\.$/, "") : [])).join(". "));
    } else if (item.severity === "WARNING") answer.warnings.push(item.message);
  }
  return answer;
}

export function statement(text: string, ...parameters: string[]) {
  return { statement: { text, parameters } };
}

/** Repeats a read while the page is visible, and after each action. `key` says what it reads. */
export function usePolled<T>(
  key: string,
  read: (signal: AbortSignal) => Promise<T>,
  everyMs: number,
): Refreshed<T> {
  const [tick, setTick] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => document.hidden || setTick((tick) => tick + 1), everyMs);
    return () => clearInterval(timer);
  }, [everyMs]);
  // biome-ignore lint/correctness/useExhaustiveDependencies: the key stands for the function
  const { ended, run } = useMemo(() => {
    const ended = new AbortController();
    return { ended, run: () => read(ended.signal) };
  }, [key]);
  // In an outage, waiting reads would take all of the browser's connections.
  useEffect(() => () => ended.abort(), [ended]);
  return useRefreshed(run, tick, REST_FACTOR);
}

export function useReport<T>(report: object): Refreshed<T> {
  return usePolled(
    JSON.stringify(report),
    (signal) => call<T>("report", report, signal),
    REPORT_MS,
  );
}

export function useRows<Column extends string>(database: string, work: object, everyMs = SQL_MS) {
  const read = async (signal: AbortSignal) => (await errand<Column>(database, work, signal)).rows;
  return usePolled(JSON.stringify([database, work]), read, everyMs);
}

/** Keeps the last value on the page when a later read fails. */
export function Loaded<T>({
  read: { value, problem },
  children,
}: {
  read: Refreshed<T>;
  children: (value: T) => ComponentChildren;
}) {
  return (
    <>
      <Problem>
        {problem && `${value === undefined ? "Not available" : "May be outdated"}: ${problem}.`}
      </Problem>
      {value === undefined ? !problem && <p class="quiet">Loading…</p> : children(value)}
    </>
  );
}

interface ListingProps<T> {
  title: string;
  note?: ComponentChildren;
  read: Refreshed<T[]>;
  columns: string[];
  row: (item: T) => ComponentChildren[];
  empty: string;
}

/** A card with the rows of a read. */
export function Listing<T>({ title, note, read, row, ...table }: ListingProps<T>) {
  return (
    <Card title={title} note={note}>
      <Loaded read={read}>
        {(items) => <Table label={title.toLowerCase()} rows={items.map(row)} isWide {...table} />}
      </Loaded>
    </Card>
  );
}
