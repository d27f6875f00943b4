// The functions of the database's console that need no browser.

import assert from "node:assert/strict";
import { test } from "node:test";
import { strFromU8, unzipSync } from "fflate";
import { csv, xlsx } from "../src/sql/export";
import { obstacle, plannable } from "../src/sql/generic";
import { isTree, membersOf } from "../src/sql/json";

test("an export has no formula", () => {
  assert.equal(
    csv([["=1+1", " @a", "-1+1", "-1.5", 'a"\n', "", null]]),
    `\ufeff"'=1+1","' @a","'-1+1","-1.5","a""\n","",\r\n`,
  );
  const sheet = unzipSync(xlsx([["007", null, "</t>&\u0001_x0041_"]]))["xl/worksheets/sheet1.xml"];
  assert(sheet);
  assert.match(
    strFromU8(sheet),
    /inlineStr.*>007<.*<c\/>.*>&#x003C;\/t&#x003E;&#x0026;_x0001__x005F_x0041_</,
  );
});

test("an export has no formula where a spreadsheet splits at other characters", () => {
  assert.equal(
    csv([["a;=1+1", 'a; "@b', "a\t-1", "a\r\n+1;;=2", "a;b-c"]]),
    `\ufeff"a;'=1+1","a;' ""@b","a\t'-1","a\r\n'+1;;'=2","a;b-c"\r\n`,
  );
});

test("a tree keeps the text of its members", () => {
  assert.deepEqual(membersOf(String.raw` {"2": 1.10, "1": [{"a": 1}, 2], "1": "\",}"}`), [
    { name: '"2"', value: "1.10" },
    { name: '"1"', value: '[{"a": 1}, 2]' },
    { name: '"1"', value: String.raw`"\",}"` },
  ]);
  assert.deepEqual(["{1,2}", "{}", '"a"', "[1]"].filter(isTree), ["[1]"]);
});

test("a text without constants is mended for its plan, or refused", () => {
  assert.equal(
    plannable(`SELECT a::numeric($1, $2) + -$3, "date $9", '$7' WHERE b > now() - interval $4`),
    `SELECT a::numeric + $1, "date $9", '$7' WHERE b > now() - $2::interval`,
  );
  assert.equal(plannable("a = $1 - $2 AND b = $3 + $4 * c"), "a = $1 AND b = $2 + $3 * c");
  for (const text of ["ORDER BY $1", "(GROUP BY f(a), $1)", "é".repeat(512)])
    assert(obstacle(text), text);
  assert.equal(obstacle("ORDER BY round(a, $1) LIMIT $2"), null);
});
