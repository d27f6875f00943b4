// Functions of the page on Consul's port that need no browser.

import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { fromLink } from "../src/console/keys/bytes";
import { follow, request } from "../src/ui/api";
import { type Check, fragmentOf, healthBy, type Instance, tally } from "../src/ui/catalog";
import { type Intention, Intentions, participants } from "../src/ui/mesh";

Object.defineProperty(globalThis, "sessionStorage", { value: { getItem: () => "secret" } });

function answer(index: number, body = "[]", status = 200): Response {
  return new Response(body, { status, headers: { "X-Consul-Index": String(index) } });
}

/** Replaces the agent with these responses. After the last one, it is unreachable. */
function agent(context: TestContext, responses: Response[]) {
  const next = async () => responses.shift() ?? Promise.reject(new TypeError());
  return context.mock.method(globalThis, "fetch", next as typeof fetch).mock;
}

test("a blocking query begins again after a lower index or a failure, and pauses", async (it) => {
  const fetched = agent(it, [answer(7), answer(9, "", 404), answer(3), answer(3)]);
  const [running, pauses] = [new AbortController(), [] as number[]];
  const pause = async (ms: number) => {
    if (pauses.push(ms) === 10) running.abort();
  };
  await follow("kv/a", running.signal, () => {}, pause);
  assert.deepEqual(pauses, [500, 500, 500, 500, 1000, 2000, 4000, 8000, 10_000, 10_000]);
  assert.deepEqual(
    fetched.calls.slice(0, 6).map((call) => String(call.arguments[0]).replace("/v1/kv/a", "")),
    ["", "?index=7&wait=30s", "?index=9&wait=30s", "", "?index=3&wait=30s", ""],
  );
  assert.deepEqual(fetched.calls[0]?.arguments[1]?.headers, { "X-Consul-Token": "secret" });
});

test("a refusal says what to do", async (it) => {
  agent(it, [
    answer(0, "Permission denied", 403),
    answer(0, "ACL not found", 403),
    answer(0, "No cluster leader", 500),
    answer(0, "no such route", 404),
  ]);
  for (const message of [
    /Enter an ACL/,
    /not know/,
    /majority/,
    /404: no such/,
    /did not answer/,
  ]) {
    await assert.rejects(request("kv/a"), message);
  }
  await assert.rejects(request("kv/..?cas=0"), /cannot request/);
});

test("the worst check decides, and an instance without checks passes", () => {
  const checks = ["critical", "warning"].map((Status) => ({ Node: "n", Status }) as Check);
  const instances = [checks, checks.slice(1), []].map((Checks) => ({ Checks }) as Instance);
  assert.deepEqual(tally(instances), { passing: 1, warning: 1, critical: 1 });
  assert.deepEqual(["n", "other"].map(healthBy("Node", checks)), ["critical", "passing"]);
});

test("the links of Consul's pages lead to the same views", () => {
  assert.deepEqual(
    ["", "dc1/services/web/instances", "dc1/nodes", "dc1/acls", "dc1/kv/%"].map((it) =>
      fragmentOf(`/ui/${it}`),
    ),
    ["", "#/services/web", "#/nodes/", "", "#/keys"],
  );
  const place = (path: string) => fromLink(fragmentOf(path).replace("#/keys/", ""));
  assert.deepEqual(place("/ui/dc1/kv/a/b/edit"), { key: "a/b", folder: "a/" });
  assert.deepEqual(place("/ui/dc1/kv/a/b/"), { key: null, folder: "a/b/" });
});

function intention(SourceName: string, DestinationName: string): Intention {
  return { SourceName, DestinationName, Action: "allow" };
}

test("the most exact intention decides, and only the destination ignores case", () => {
  const ranked = [
    intention("a", "B"),
    intention("*", "b"),
    intention("a", "*"),
    intention("*", "*"),
  ];
  for (let rank = 0; rank <= ranked.length; rank++) {
    const known = new Intentions([intention("A", "b"), ...ranked.slice(rank).reverse()]);
    assert.equal(known.deciding(intention("a", "b")), ranked[rank]);
  }
});

test("the table of calls has services and the names in intentions, but no sidecars", () => {
  const registered = ["web", "web-sidecar-proxy", "lone-sidecar-proxy", "consul"];
  const intentions = [intention("*", "web"), intention("web", "db")];
  assert.deepEqual(participants(registered, intentions), ["db", "lone-sidecar-proxy", "web", "*"]);
});
