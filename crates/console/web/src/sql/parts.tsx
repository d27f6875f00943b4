// Small parts that several pages share.

import { useEffect, useState } from "preact/hooks";
import { clock } from "../shared/format";

const TYPING_MS = 250;

export function text(value: string | null) {
  return <span class="text">{value || "–"}</span>;
}

export function code(value: string | null) {
  return <code class="text">{value}</code>;
}

export function numberOf(value: string | null): number | null {
  return value === null ? null : Number(value);
}

/** In the browser's time zone, and with the date unless it is today. */
export function moment(ms: number | null): string {
  if (ms === null) return "–";
  const [day, today] = [ms, Date.now()].map((time) => new Date(time).toLocaleDateString("sv"));
  return day === today ? clock(ms) : `${day} ${clock(ms)}`;
}

interface SearchProps {
  label: string;
  initial?: string;
  /** Called once the typing pauses. */
  onSearch: (text: string) => void;
}

export function Search({ label, initial = "", onSearch }: SearchProps) {
  const [typed, setTyped] = useState(initial);
  useEffect(() => {
    const timer = setTimeout(() => onSearch(typed.trim().toLowerCase()), TYPING_MS);
    return () => clearTimeout(timer);
  }, [typed, onSearch]);
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      maxLength={200}
      value={typed}
      onInput={(event) => setTyped(event.currentTarget.value)}
    />
  );
}
