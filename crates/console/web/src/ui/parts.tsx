// The parts that several views have.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { HealthBadge } from "../console/consul/services";
import type { Refreshed } from "../console/refresh";
import { count } from "../shared/format";
import { Problem, Table } from "../shared/layout";
import type { Check, Service } from "./catalog";

const ROWS_MAX = 50;
const WORDS_MAX = 64;
const OUTPUT_LENGTH_MAX = 4096;

/** The heading of a view, and the first problem of its queries. */
export function Title({ text, queries }: { text: string; queries: Refreshed<unknown>[] }) {
  const problem = queries.find((it) => it.problem)?.problem;
  const isLoaded = queries[0]?.value !== undefined;
  const outdated = isLoaded ? "What you see may be outdated. " : "";
  return (
    <>
      <h1 class="text">{text}</h1>
      <Problem>{problem && `${problem}. ${outdated}This page keeps trying.`}</Problem>
      {!isLoaded && !problem && <p class="quiet">Loading…</p>}
    </>
  );
}

/** One page of the items that match a search, and the controls for both. */
export function usePage<T>(
  noun: string,
  items: T[] | undefined,
  wordsOf: (item: T) => unknown[],
  size = ROWS_MAX,
) {
  const [{ search, start }, setPlace] = useState({ search: "", start: 0 });
  const wanted = search.trim().toLowerCase();
  const matches = (item: T) => wordsOf(item).join(" ").toLowerCase().includes(wanted);
  const found = (wanted ? items?.filter(matches) : items) ?? [];
  const first = start < found.length ? start : 0;
  const rows = found.slice(first, first + size);
  // A disabled button would lose the focus.
  const turn = (label: string, to: number) => {
    const exists = to >= 0 && to < found.length;
    const onClick = () => exists && setPlace({ search, start: to });
    return (
      <button type="button" aria-disabled={!exists} onClick={onClick}>
        {label}
      </button>
    );
  };
  const none = wanted ? "Nothing matches." : `No ${noun}. With ACLs, a token may show more.`;
  const range = `${count(first + 1)}–${count(first + rows.length)} of ${count(found.length)}`;
  const controls = (
    <p class="row">
      <input
        type="search"
        aria-label={`Search ${noun}`}
        placeholder={`Search ${noun}`}
        value={search}
        onInput={(event) => setPlace({ search: event.currentTarget.value, start: 0 })}
      />
      {found.length > size && turn("Previous", first - size)}
      {found.length > size && turn("Next", first + size)}
      <span role="status" class="quiet">
        {items && (rows.length > 0 ? range : none)}
      </span>
    </p>
  );
  return { rows, controls };
}

export function text(content: ComponentChildren) {
  return <span class="text">{content}</span>;
}

export function link(page: "services" | "nodes" | "sessions", name: string, label = name) {
  return <a href={`#/${page}/${encodeURIComponent(name)}`}>{text(label)}</a>;
}

export function words(all: string[] | null) {
  const more = (all?.length ?? 0) - WORDS_MAX;
  const listed = all?.slice(0, WORDS_MAX).join(", ") || "–";
  return text(more > 0 ? `${listed} and ${count(more)} more` : listed);
}

export function meta({ Meta }: Service) {
  return words(Object.entries(Meta ?? {}).map(([name, value]) => `${name}=${value}`));
}

export function Checks({ label, checks }: { label: string; checks: Check[] }) {
  const rows = checks.slice(0, ROWS_MAX).map(({ Name, CheckID, ServiceID, Status, Output }) => [
    text(Name || CheckID),
    <HealthBadge key="status" health={Status} />,
    text(ServiceID || "the node"),
    <code key="output" class="text">
      {Output.length > OUTPUT_LENGTH_MAX ? `${Output.slice(0, OUTPUT_LENGTH_MAX)}…` : Output}
    </code>,
  ]);
  return (
    <div class="checks">
      <Table
        label={label}
        columns={["Check", "Status", "Applies to", "Output"]}
        rows={rows}
        isWide
      />
      {checks.length > ROWS_MAX && (
        <p class="quiet">The node's page has all {count(checks.length)} checks.</p>
      )}
    </div>
  );
}
