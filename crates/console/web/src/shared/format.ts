// Numbers and times as text.

const NONE = "–";

export function count(value: number | null | undefined): string {
  return value == null ? NONE : Math.round(value).toLocaleString("en-US");
}

export function rate(value: number | null | undefined): string {
  return value != null && value < 10 ? String(Number(value.toFixed(1))) : count(value);
}

export function counted(value: number, noun: string): string {
  return `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
}

export function bytes(value: number | null | undefined): string {
  if (value == null) return NONE;
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  const scaled = value / 1024 ** power;
  return `${scaled.toFixed(power > 0 && scaled < 100 ? 1 : 0)} ${units[power]}`;
}

export function duration(ms: number | null | undefined): string {
  if (ms == null) return NONE;
  if (ms >= 1000) return `${(ms / 1000).toFixed(1)} s`;
  return `${Number(ms.toPrecision(ms < 100 ? 2 : 3))} ms`;
}

/** The two largest units of a long time, such as "3 h 20 min". */
export function age(ms: number | undefined): string {
  if (ms === undefined) return NONE;
  const seconds = Math.floor(ms / 1000);
  const [minutes, hours] = [Math.floor(seconds / 60), Math.floor(seconds / 3600)];
  if (hours >= 24) return `${Math.floor(hours / 24)} d ${hours % 24} h`;
  if (hours > 0) return `${hours} h ${minutes % 60} min`;
  return minutes > 0 ? `${minutes} min` : `${seconds} s`;
}

export function clock(ms: number): string {
  return new Date(ms).toLocaleTimeString("en-GB");
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
