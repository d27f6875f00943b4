// The console on three members of `quorate server`.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { button, card, checkPage, launch, leader, shows, tabTo, visit } from "./browser";
import { base64, call, freePorts, Sandbox, type Server } from "./programs";

const MARKUP = '<img src=x onerror="document.title=`broken`">';
const sandbox = new Sandbox();
let browser: Browser;
let servers: Server[];
let one: Server;
let other: Server;

before(async () => {
  [browser, servers] = await Promise.all([
    launch(),
    sandbox.servers(3, ["--quota-backend-bytes=104857600"]),
  ]);
  [one, other] = servers as [Server, Server];
});
after(() => Promise.all([browser?.close(), sandbox.close()]));

const put = (key: string | Uint8Array, value: string | Uint8Array, lease = "0") =>
  call(other.url, "kv/put", { key: base64(key), value: base64(value), lease });
const get = async (key: string | Uint8Array) =>
  (await call(other.url, "kv/range", { key: base64(key) })).kvs?.[0];
const content = (page: Page) => page.getByRole("textbox", { name: /^Content/ });
const hasContent = (page: Page, text: string) =>
  page.waitForFunction((text) => document.querySelector("textarea")?.value === text, text);
const openKey = (key: string, use: (page: Page) => Promise<void>, expected?: RegExp) =>
  visit(browser, `${one.url}/console#/keys/${encodeURIComponent(key)}`, use, expected);

test("the overview shows members, traffic, leases, watchers, alarms and slow requests", () =>
  visit(browser, `${one.url}/console`, async (page) => {
    await leader(page);
    await card(page, "Members").getByText("follower").nth(1).waitFor();
    await shows(card(page, "Disk, memory and quota"), /Quota.* of 100 MiB/);

    await call(one.url, "lease/grant", { ID: "2748", TTL: "600" });
    await put("leased", "", "2748");
    await shows(card(page, "Leases").getByRole("row"), /abc600 s1/);
    const watching = new AbortController();
    const body = JSON.stringify({ create_request: { key: base64("watched") } });
    const watch = await fetch(`${one.url}/v3/watch`, {
      method: "POST",
      body,
      signal: watching.signal,
    });
    await shows(page.locator(".figures div"), /Watchers here1$/);
    assert(watch.ok);
    watching.abort();
    await shows(page.locator(".figures div"), /Watchers here0$/);

    const load = setInterval(() => void call(one.url, "kv/put", { key: base64(MARKUP) }), 100);
    await shows(card(page, "Write latency"), /p99 \d/).finally(() => clearInterval(load));
    await shows(
      card(page, "Slowest requests").getByRole("row"),
      /put .*<img.*replicating \d.*applying \d/,
    );

    const memberID = (await call(one.url, "maintenance/status", {})).header.member_id;
    await call(one.url, "maintenance/alarm", { action: "ACTIVATE", alarm: "NOSPACE", memberID });
    await shows(card(page, "Alarms, damage and repair"), "NOSPACE on m1");
    await call(one.url, "maintenance/alarm", { action: "DEACTIVATE", alarm: "NOSPACE", memberID });
    assert.equal(await page.locator("main img").count(), 0);
    await checkPage(page);
  }));

test("a value written elsewhere appears as text, with its history", () =>
  openKey(MARKUP, async (page) => {
    await put(MARKUP, "first\nsame");
    await hasContent(page, "first\nsame");
    await put(MARKUP, `${MARKUP}\nsame`);
    await hasContent(page, `${MARKUP}\nsame`);
    await shows(page.locator(".diff .added"), MARKUP);
    assert.deepEqual(await page.locator(".diff span").allTextContents(), [
      "− first\n",
      `+ ${MARKUP}\n`,
      "  same\n",
    ]);
    await page.getByRole("link", { name: MARKUP }).waitFor();
    await page.getByRole("combobox", { name: "From" }).selectOption({ index: 0 });
    await page.locator(".diff .added").waitFor({ state: "detached" });
    assert.equal(await page.locator("main img").count(), 0);
    assert.equal(await page.title(), "Quorate console");
    await checkPage(page);
  }));

test("the keyboard creates, edits and deletes a key, and switches the theme", () =>
  visit(browser, `${one.url}/console`, async (page) => {
    const press = async (name: string) => {
      await tabTo(button(page, name));
      await page.keyboard.press("Enter");
    };
    await tabTo(page.getByRole("link", { name: "Keys" }));
    await page.keyboard.press("Enter");
    await tabTo(page.getByLabel("Key name"));
    await page.keyboard.type("größe/100%\n");
    await tabTo(content(page));
    await page.keyboard.type("groß");
    await press("Save");
    await shows(card(page, "Value"), "version 1");
    assert.equal((await get("größe/100%")).value, base64("groß"));
    page.once("dialog", (dialog) => dialog.accept());
    await press("Delete");
    await shows(card(page, "Value"), "does not exist");
    assert.equal(await get("größe/100%"), undefined);
    await press("Switch between light and dark");
    await page.waitForFunction(
      () => getComputedStyle(document.body).backgroundColor === "rgb(18, 22, 26)",
    );
  }));

test("an edit keeps the lease and the bytes, and never overwrites another client's change", async () => {
  await call(other.url, "lease/grant", { ID: "7", TTL: "600" });
  await put("binary", Uint8Array.of(255, 13, 0), "7");
  await openKey("binary", async (page) => {
    await hasContent(page, "/w0A");
    await content(page).fill("not base64!");
    await button(page, "Save").click();
    await shows(page.getByRole("alert"), "not valid base64");
    await content(page).fill("/w0B");
    await button(page, "Save").click();
    await shows(card(page, "Value"), "version 2");
    const { value, lease } = await get("binary");
    assert.deepEqual([value, lease], ["/w0B", "7"]);

    await content(page).fill("AAAA");
    await put("binary", "theirs");
    await shows(card(page, "Value"), "version 3");
    await button(page, "Save").click();
    await shows(page.getByRole("alert"), "another client changed this key");
    assert.equal((await get("binary")).value, base64("theirs"));
  });
});

test("keys are searched by prefix and by name, page by page", async () => {
  const success = Array.from({ length: 120 }, (_, at) => ({
    request_put: { key: base64(`many/${1000 + at}`) },
  }));
  await call(one.url, "kv/txn", { success });
  await openKey("", async (page) => {
    const listed = page.getByRole("list", { name: "Keys" });
    await page.getByLabel("Prefix").fill("many/");
    await button(page, "Search").click();
    await shows(listed, /^many\/1000.*many\/1099$/);
    await button(page, "Next page").click();
    await shows(listed, /^many\/1100.*many\/1119$/);
    await page.getByLabel("Name contains").fill("117");
    await button(page, "Search").click();
    await shows(listed, /^many\/1117$/);
  });
});

test("a history ends at the compaction", async () => {
  await put("old", "1");
  await put("old", "2");
  const { revision } = (await put("old", "3")).header;
  await call(one.url, "kv/compaction", { revision: String(revision - 1) });
  const look = async (page: Page) => {
    await shows(card(page, "History"), "Older versions are compacted");
    assert.equal(await page.getByRole("combobox", { name: "To" }).locator("option").count(), 2);
  };
  await openKey("old", look, /status of 400/);
});

test("services of Consul's API are shown with their health", async () => {
  const address = `127.0.0.1:${await freePorts(1)}`;
  const [server] = await sandbox.servers(1, [`--consul-http-addr=${address}`]);
  const register = async (ID: string, Status: string) => {
    const Check = { CheckID: `${ID}-http`, Name: "http", ServiceID: ID, Status, Output: MARKUP };
    const body = JSON.stringify({
      Node: "n",
      Address: "127.0.0.1",
      Service: { ID, Service: "web" },
      Check,
    });
    const response = await fetch(`http://${address}/v1/catalog/register`, { method: "PUT", body });
    assert(response.ok, await response.text());
  };
  await visit(browser, `${server?.url}/console`, async (page) => {
    await register("web-1", "passing");
    await page.getByRole("link", { name: "Services" }).click();
    await shows(card(page, "Instances by health").getByRole("row"), "webpassing100");
    await register("web-2", "critical");
    await shows(card(page, "Instances by health").getByRole("row"), "webcritical101");
    await shows(card(page, "Failing checks"), MARKUP);
    await checkPage(page);
  });
});

test("quorate server has no faults, and its stream is not for other pages", async () => {
  for (const path of ["/", "/api/action", "/console/api/action", "/console/playground.js"]) {
    for (const method of ["GET", "POST"]) {
      assert.equal((await fetch(one.url + path, { method })).status, 404, path);
    }
  }
  assert.doesNotMatch(
    await (await fetch(`${one.url}/console/console.js`)).text(),
    /Partition|api\/action/,
  );
  assert.equal((await fetch(`${one.url}/console/api/stream`)).status, 403);
  const preflight = await fetch(`${one.url}/console/api/stream`, { method: "OPTIONS" });
  assert.doesNotMatch(preflight.headers.get("access-control-allow-headers") ?? "", /quorate|\*/i);
});

test("the console reconnects to a member that has repaired its data, and shows the damage", async () => {
  const [damaged] = servers.slice(-1) as [Server];
  await visit(
    browser,
    `${damaged.url}/console`,
    async (page) => {
      await put("damage", "the value that is damaged");
      await damaged.run("put", "later", "value");
      await leader(page);
      damaged.child.kill("SIGKILL");
      await once(damaged.child, "exit");
      await shows(page.getByRole("alert"), "does not answer");
      const segment = join(damaged.data, "log/00000001.segment");
      const bytes = readFileSync(segment);
      bytes.write("T", bytes.indexOf("the value that is damaged"));
      writeFileSync(segment, bytes);
      damaged.child = (await damaged.start()).child;
      await shows(
        card(page, "Alarms, damage and repair"),
        /Repairs since the start1.*repaired.*segment/,
      );
      await card(page, "Members").getByText("follower").nth(1).waitFor();
    },
    /net::ERR_/,
  );
});

test("a new leader shows within two seconds of a kill", async (context) => {
  const statuses = await Promise.all(servers.map((it) => call(it.url, "maintenance/status", {})));
  const follower = servers[statuses.findIndex((it) => it.leader !== it.header.member_id)];
  await visit(browser, `${follower?.url}/console`, async (page) => {
    const old = await leader(page);
    const killed = performance.now();
    servers.find((it) => it.name === old)?.child.kill("SIGKILL");
    const next = await leader(page, old);
    const took = Math.round(performance.now() - killed);
    context.diagnostic(`shown after ${took} ms`);
    assert(took < 2000, `it took ${took} ms`);
    await shows(
      card(page, "Members").getByRole("row", { name: new RegExp(`^${old}`) }),
      "unreachable",
    );
    await shows(card(page, "Leader history"), new RegExp(`${next}.*${old}`));
  });
});
