// Functions of the pages that need no browser.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  fromLink,
  fromText,
  linkTo,
  prefixEnd,
  shown,
  toEditable,
} from "../src/console/keys/bytes";
import { diff } from "../src/console/keys/diff";
import { parseTrace } from "../src/playground/trace-file";

test("a difference is short, and contains both texts", () => {
  const signs = (a: string, b: string) =>
    diff(a, b)
      .map((it) => it.kind[0] + it.line)
      .join(" ");
  assert.equal(signs("1\n2\n3\n4", "2\nx\n4\n5"), "r1 s2 r3 ax s4 a5");
  const long = (step: number) => Array.from({ length: 3000 }, (_, at) => at * step).join("\n");
  const texts = ["", "a", "a\na", "a\nb\na", "b\n\nb\na", long(2), long(3)];
  for (const [a, b] of texts.flatMap((a) => texts.map((b) => [a, b] as const))) {
    const without = (kind: string) =>
      diff(a, b)
        .filter((it) => it.kind !== kind)
        .map((it) => it.line)
        .join("\n");
    assert.deepEqual([without("added"), without("removed")], [a, b]);
  }
});

test("keys and values keep their bytes", () => {
  const all = String.fromCharCode(...Array(256).keys());
  assert.equal(fromLink(linkTo(all).replace("#/keys/", "")), all);
  assert.deepEqual(["%", "%E2%82%AC", ""].map(fromLink), [null, null, null]);
  assert.deepEqual(["a", "a\xff", "\xff", ""].map(prefixEnd), ["b", "b", "\0", "\0"]);
  assert.deepEqual(["\ufeffé\t\n", "a\r\n"].map(fromText).map(toEditable), ["\ufeffé\t\n", null]);
  assert.deepEqual(["a\xff\0", fromText("é\r")].map(shown), ["a\\xff\\x00", "é\\x0d"]);
});

test("a trace changes members, sides and places", () => {
  const lines = [
    "t=0 Options { seed: 9, length: Length { }, members: 2, first_members: 2 }",
    "t=1 n1 is PreCandidate of T3, leader n0",
    "t=2 n2 <- n1 T3 PreVoteAnswer for T4 no",
    "t=3 partitions: the leader alone: n2 / [true, true] / 1",
    "t=4 n1 dies: Kill",
    "t=5 n3 takes the place of n1",
    "t=6 VIOLATION of two\nlines",
  ];
  const { moments } = parseTrace(lines.join("\n"));
  const states = moments.map((it) =>
    it.members.map((it) => `${it.name} ${it.role} ${it.side}`).join(),
  );
  assert.deepEqual(states.slice(1, 5), [
    "n1 pre-candidate 0,n2 stopped 0",
    "n1 pre-candidate 0,n2 stopped 1",
    "n1 stopped 0,n2 stopped 1",
    "n3 stopped 0,n2 stopped 1",
  ]);
  const { from, to, kind } = moments[1]?.message?.flight ?? {};
  assert.deepEqual(
    [from, to, kind, moments[5]?.text],
    [0, 1, "vote-refused", "VIOLATION of two\nlines"],
  );
});
