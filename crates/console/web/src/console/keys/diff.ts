// The difference between two texts, by lines.

/** The table for the longest common subsequence has at most this many cells. */
const CELLS_MAX = 4_000_000;

export interface Change {
  kind: "same" | "removed" | "added";
  line: string;
}

/** Beyond the limit, the differing middle counts as replaced whole. */
export function diff(before: string, after: string): Change[] {
  const [old, now] = [before.split("\n"), after.split("\n")];
  const shorter = Math.min(old.length, now.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === now[head]) head++;
  while (head + tail < shorter && old.at(-1 - tail) === now.at(-1 - tail)) tail++;
  const all = (kind: Change["kind"], lines: string[]) => lines.map((line) => ({ kind, line }));
  const [a, b] = [old.slice(head, old.length - tail), now.slice(head, now.length - tail)];
  const middle =
    a.length * b.length > CELLS_MAX ? all("removed", a).concat(all("added", b)) : align(a, b);
  return all("same", old.slice(0, head)).concat(middle, all("same", old.slice(old.length - tail)));
}

function align(a: string[], b: string[]): Change[] {
  const width = b.length + 1;
  // The number of common lines in a[i..] and b[j..].
  const table = new Uint32Array((a.length + 1) * width);
  const common = (i: number, j: number) => table[i * width + j] ?? 0;
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      table[i * width + j] =
        a[i] === b[j] ? common(i + 1, j + 1) + 1 : Math.max(common(i + 1, j), common(i, j + 1));
    }
  }
  const changes: Change[] = [];
  for (let i = 0, j = 0; i < a.length || j < b.length;) {
    if (a[i] === b[j]) {
      changes.push({ kind: "same", line: a[i++] ?? "" });
      j++;
    } else if (j === b.length || (i < a.length && common(i + 1, j) >= common(i, j + 1))) {
      changes.push({ kind: "removed", line: a[i++] ?? "" });
    } else {
      changes.push({ kind: "added", line: b[j++] ?? "" });
    }
  }
  return changes;
}
