// The frame of every page, and the parts that pages are made of.

import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useState } from "preact/hooks";
import type { Connection } from "./stream";

export type Tone = "good" | "warning" | "bad" | "plain";

const THEME = "quorate-theme";
const CONNECTIONS: Record<Connection, [Tone, string]> = {
  connecting: ["plain", "Connecting"],
  live: ["good", "Live"],
  lost: ["bad", "Reconnecting"],
  full: ["warning", "Too many open pages"],
  refused: ["bad", "No access"],
};

interface ShellProps {
  name: string;
  icon: string;
  pages: [page: string, title: string][];
  current: string;
  aside?: ComponentChildren;
  children: ComponentChildren;
}

export function Shell({ name, icon, pages, current, aside, children }: ShellProps) {
  return (
    <>
      <header class="top">
        <span class="brand">
          <img src={icon} alt="" width="26" height="26" />
          <b>Quorate</b> {name}
        </span>
        <nav aria-label="Pages">
          {pages.map(([page, title]) => (
            <a key={page} href={`#/${page}`} aria-current={page === current ? "page" : undefined}>
              {title}
            </a>
          ))}
        </nav>
        <span class="row">
          {aside}
          <ThemeButton />
        </span>
      </header>
      <main>{children}</main>
    </>
  );
}

/** The theme follows the system until the user chooses one. */
function ThemeButton() {
  const [chosen, choose] = useState(localStorage.getItem(THEME));
  useLayoutEffect(() => {
    if (chosen === null) return;
    document.documentElement.style.colorScheme = chosen;
    localStorage.setItem(THEME, chosen);
  }, [chosen]);
  const toggle = () => {
    const isDark = chosen ? chosen === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
    choose(isDark ? "light" : "dark");
  };
  return (
    <button type="button" class="icon" aria-label="Switch between light and dark" onClick={toggle}>
      <svg viewBox="0 0 16 16" width="16" height="16" aria-hidden="true">
        <circle cx="8" cy="8" r="6.5" fill="none" stroke="currentColor" stroke-width="1.5" />
        <path d="M8 1.5a6.5 6.5 0 0 1 0 13z" fill="currentColor" />
      </svg>
    </button>
  );
}

export function Badge({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function ConnectionBadge({ connection }: { connection: Connection }) {
  const [tone, text] = CONNECTIONS[connection];
  return (
    <span role="status">
      <Badge tone={tone}>{text}</Badge>
    </span>
  );
}

export function RoleBadge({ name }: { name: string }) {
  const tones: Record<string, Tone> = { leader: "good", follower: "plain", stopped: "bad" };
  return <Badge tone={tones[name] ?? "warning"}>{name}</Badge>;
}

interface CardProps {
  title: string;
  note?: ComponentChildren;
  /** Its width, in twelfths of a wide page. */
  span?: 3 | 4 | 5 | 6 | 7 | 8 | 12;
  children: ComponentChildren;
}

export function Card({ title, note, span = 12, children }: CardProps) {
  const id = useId();
  return (
    <section class={`card span-${span}`} aria-labelledby={id}>
      <div class="heading">
        <h2 id={id}>{title}</h2>
        {note && <span class="quiet">{note}</span>}
      </div>
      {children}
    </section>
  );
}

/** An area that scrolls, also with the keyboard. */
export function Scroll({ label, children }: { label: string; children: ComponentChildren }) {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard scrolls only what has the focus
    <section class="scroll" tabIndex={0} aria-label={label}>
      {children}
    </section>
  );
}

interface TableProps {
  label: string;
  /** Columns of numbers begin with #. */
  columns: string[];
  rows: ComponentChildren[][];
  empty?: string;
  /** On a phone, each row becomes a block of labelled values. */
  isWide?: boolean;
}

/** The first cell of a row is its heading. */
export function Table({ label, columns, rows, empty, isWide }: TableProps) {
  if (rows.length === 0) return <p class="quiet">{empty}</p>;
  const kind = (column: number) => (columns[column]?.startsWith("#") ? "number" : undefined);
  return (
    <Scroll label={`Table of ${label}`}>
      <table class={isWide ? "wide" : undefined}>
        <thead>
          <tr>
            {columns.map((title, column) => (
              <th key={title} scope="col" class={kind(column)}>
                {title.replace("#", "")}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map(([heading, ...cells], row) => (
            <tr key={row}>
              <th scope="row">{heading}</th>
              {cells.map((cell, column) => (
                <td
                  key={column}
                  class={kind(column + 1)}
                  data-label={columns[column + 1]?.replace("#", "")}
                >
                  {cell}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </Scroll>
  );
}

export function Problem({ children }: { children: ComponentChildren }) {
  return children ? (
    <p class="problem" role="alert">
      {children}
    </p>
  ) : null;
}

export function Notice({ children }: { children: ComponentChildren }) {
  return children ? <p class="notice">{children}</p> : null;
}

export function Figures({ figures }: { figures: [label: string, value: string][] }) {
  return (
    <dl class="figures">
      {figures.map(([label, value]) => (
        <div key={label} class="card">
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** Sets the parts between backticks as code. */
export function WithCode({ text }: { text: string }) {
  return <>{text.split("`").map((part, at) => (at % 2 ? <code key={at}>{part}</code> : part))}</>;
}

export function Fact({ name, value }: { name: string; value: ComponentChildren }) {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{value}</dd>
    </div>
  );
}

/** The class that gives an element the colour of a term. */
export function termClass(term: number): string {
  return `term-${term % 8}`;
}
