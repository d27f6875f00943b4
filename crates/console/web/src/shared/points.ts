// The times of the points in charts.

/** Servers record a point every five seconds. A longer time between two points is a gap. */
export const GAP_MS = 8000;
export const HOUR_MS = 3_600_000;

export interface Timed {
  at_ms: number;
}
