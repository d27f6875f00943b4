// Functions of the pages that need no browser.

import assert from "node:assert/strict";
import { test } from "node:test";
import { readBackup } from "../src/console/backup";
import { fromLink, fromText, linkTo, prefixEnd, shown } from "../src/console/keys/bytes";
import { diff } from "../src/console/keys/diff";
import { describeObject } from "../src/console/keys/kubernetes";
import { spansOf, toRequest, withPrefix } from "../src/console/keys/spans";
import { formOf, fromField, toField } from "../src/console/keys/value";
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
  for (const folder of ["", "a/", all, all.slice(0, 48)]) {
    assert.deepEqual(fromLink(linkTo(all, folder).replace("#/keys/", "")), { key: all, folder });
  }
  assert.deepEqual(
    ["%", "%E2%82%AC", ""].map((it) => fromLink(it).key),
    [null, null, null],
  );
  assert.deepEqual(["a", "a\xff", "\xff", ""].map(prefixEnd), ["b", "b", "\0", "\0"]);
  assert.deepEqual(["a\xff\0", fromText("é\r")].map(shown), ["a\\xff\\x00", "é\\x0d"]);
});

test("a value comes back from its field unchanged", () => {
  const forms = {
    text: ["\ufeffé\t\n", "", "{", "7", '{\n"a":1}'],
    crlf: ["a\r\n\r\nb"],
    json: ['{"2":[],"1":{"a":"\\"}, :é"},"1":1e400}\n', "[".repeat(2000) + "]".repeat(2000)],
    base64: ["a\rb", "\0"],
  };
  for (const [expected, values] of Object.entries(forms)) {
    for (const value of values.map(fromText)) {
      const form = formOf(value);
      assert.deepEqual([form, fromField(toField(value, form), form, value)], [expected, value]);
    }
  }
  assert.equal(toField('{"a":[],"b":[1]}', "json"), '{\n  "a": [],\n  "b": [\n    1\n  ]\n}');
  assert.throws(() => fromField("[1 2]", "json", ""), /not valid JSON/);
});

test("a damaged or encrypted object of Kubernetes shows what can be read", () => {
  assert.deepEqual(describeObject("k8s\0\n\x05\x12\x03Pod\x12\x7f\n"), [
    ["Kubernetes kind", "Pod"],
  ]);
  assert.deepEqual(describeObject(`k8s\0\n${"\xff".repeat(400)}`), []);
  assert.equal(describeObject("k8s:enc:aescbc:v1:key:x")[0]?.[1], "encrypted with aescbc");
});

test("permissions that overlap become spans that do not", () => {
  const ranges = ["c e", "a ", "d f", "d d0", "x \0", "m l"].map((it) => it.split(" "));
  const spans = spansOf(ranges.map(([key = "", range_end = ""]) => ({ key, range_end })));
  const listed = (prefix: string) =>
    withPrefix(spans, prefix)
      .map(toRequest)
      .map((it) => `${atob(it.key)} ${atob(it.range_end)}`);
  assert.deepEqual(listed(""), ["a a\0", "c f", "x \0"]);
  assert.deepEqual(["e", "f", "\xff"].map(listed), [["e f"], [], ["\xff \0"]]);
});

test("a backup without its checksum is not saved", async () => {
  const lines = [{ blob: "YQ==", remaining_bytes: "1" }, { blob: "Yg==" }, { blob: "Yw==" }].map(
    (result) => `${JSON.stringify({ result })}\n`,
  );
  const read = (lines: string[]) => readBackup(new Response(lines.join("")), () => {});
  assert.equal(await new Blob(await read(lines)).text(), "abc");
  await assert.rejects(read(lines.slice(0, 2)), /ended early/);
  await assert.rejects(read(['{"error":{"message":"damaged"}}\n']), /damaged/);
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
