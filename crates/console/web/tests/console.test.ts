// The console on three members of `quorate server`.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import {
  act,
  button,
  card,
  checkPage,
  downloaded,
  launch,
  leader,
  logIn,
  open,
  PHONE,
  shows,
  submit,
  tabTo,
  visit,
} from "./browser";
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
    sandbox.servers(3, [
      "--quota-backend-bytes=104857600",
      "--max-txn-ops=4000",
      "--bcrypt-cost=4",
      "--cors=http://none",
    ]),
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

test("the overview shows members, watchers, findings and slow requests", () =>
  visit(browser, one.url, async (page) => {
    await leader(page);
    await card(page, "Members").getByText("follower").nth(1).waitFor();
    await shows(card(page, "Disk, memory and quota"), /Quota.* of 100 MiB/);

    for (const { name, url } of servers) {
      const row = new RegExp(`^${name}.*${new URL(url).host}\\d+\\.\\d+\\.\\d+(-dev)?\\d+ s`);
      await shows(card(page, "Members").getByRole("row"), row);
    }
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

    await put("first", "traffic of m2");
    await call(one.url, "kv/put", { key: base64(MARKUP) });
    await shows(
      card(page, "Slowest requests").getByRole("row"),
      /put .*<img.*replicating \d.*applying \d/,
    );

    const memberID = (await call(one.url, "maintenance/status", {})).header.member_id;
    await call(one.url, "maintenance/alarm", { action: "ACTIVATE", alarm: "NOSPACE", memberID });
    await shows(card(page, "Alarms, damage and repair"), "NOSPACE on m1");
    await shows(card(page, "Findings"), /3 members report.*NOSPACE.*quorate alarm disarm/);
    assert.equal(await page.locator("main img").count(), 0);
    await checkPage(page);
    await open(page, "Maintenance");
    await act(page, "Disarm NOSPACE");
    assert.equal((await call(one.url, "maintenance/alarm", {})).alarms, undefined);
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
    await press("Delete");
    await tabTo(page.getByRole("dialog").getByRole("button", { name: "Delete" }));
    await page.keyboard.press("Enter");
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
    await put("binary", "theirs", "7");
    await shows(card(page, "Value"), "version 3");
    await button(page, "Save").click();
    await shows(page.getByRole("alert"), "another client changed this key");
    assert.equal((await get("binary")).value, base64("theirs"));
    await button(page, "Overwrite their change").click();
    await shows(card(page, "Value"), "version 4");
    assert.equal((await get("binary")).value, "AAAA");

    await page.getByRole("link", { name: "lease 7" }).click();
    await shows(card(page, "Lease 7"), /It has 1 key.*binary/);
    await shows(card(page, "Leases").getByRole("row"), /^7600 s\d+ min/);
    await checkPage(page);
    await open(page, "Leases");
    await card(page, "Lease 7").waitFor({ state: "detached" });
    await act(page, "Revoke 7");
    assert.equal(await get("binary"), undefined);
  });
});

test("values keep their form, versions are restored, and no edit is lost unasked", async () => {
  const json = '{"id":12345678901234567890,"on":true}';
  const pod = "k8s\0\n\t\n\x02v1\x12\x03Pod\x12\x0d\n\x0b\n\x03web\x1a\x04shop";
  await Promise.all([put("form/json", json), put("form/crlf", "a\r\nb\r\n"), put("form/pod", pod)]);
  await openKey("form/json", async (page) => {
    const formatted = '{\n  "id": 12345678901234567890,\n  "on": true\n}';
    await hasContent(page, formatted);
    await content(page).fill(formatted.replace("true", "false"));
    const link = page.getByRole("link", { name: "crlf" });
    const asked = page.waitForEvent("dialog").then((question) => question.dismiss());
    await Promise.all([asked, link.click()]);
    await page.waitForURL(/json$/);
    const unloading = page.waitForEvent("dialog").then((question) => question.dismiss());
    await Promise.all([unloading, page.evaluate(() => location.reload())]);
    await button(page, "Save").click();
    await shows(page.locator(".diff .added"), /^\+ {3}"on": false\n$/);
    assert.equal((await get("form/json")).value, base64(json.replace("true", "false")));
    await act(page, "Restore version 1");
    assert.equal((await get("form/json")).value, base64(json));

    await content(page).fill("discarded");
    page.once("dialog", (question) => question.accept());
    await link.click();
    await hasContent(page, "a\nb\n");
    await content(page).fill("a\nc\n");
    await button(page, "Save").click();
    await shows(card(page, "Value"), "version 2");
    assert.equal((await get("form/crlf")).value, base64("a\r\nc\r\n"));

    await page.setViewportSize(PHONE);
    await page.getByRole("link", { name: "Back to the list" }).click();
    await page.getByRole("link", { name: "pod" }).click();
    await shows(card(page, "Value"), "Kubernetes kindPodAPI versionv1NamewebNamespaceshop");
    const top = (await content(page).boundingBox())?.y ?? Infinity;
    assert(top < PHONE.height - 100, `the editor begins at ${top}`);
  });
});

test("keys form a tree, a search reaches the last key, and a prefix is exported and deleted", async () => {
  const fill = (folder: string, length: number) => {
    const put = (_: unknown, at: number) => ({
      request_put: { key: base64(`${folder}${1000 + at}`) },
    });
    return call(one.url, "kv/txn", { success: Array.from({ length }, put) });
  };
  for (const folder of ["a/x/", "a/y/", "a/z/"]) await fill(`many/${folder}`, 3400);
  await Promise.all([fill("many/b/", 250), put("many/b0", ""), put("many/z/Nginx", "")]);
  await openKey("", async (page) => {
    const listed = page.getByRole("list", { name: "Keys" });
    await page.getByRole("link", { name: "many/, 10,452 keys" }).click();
    await shows(listed, /^a\/ 10,200b\/ 250b0z\/ 1$/);
    await page.getByLabel("Name contains").fill("nginx");
    await button(page, "Search").click();
    await shows(card(page, "Browse"), /Found 1 among 10,452 keysz\/Nginx$/);
    await page.getByLabel("Name contains").fill("");
    await page.getByLabel("Prefix").fill("many/b/");
    await button(page, "Search").click();
    await shows(listed, /^1000.*1099Show more$/);
    await button(page, "Show more").click();
    await shows(listed, /^1000.*1199Show more$/);

    const { kvs } = JSON.parse(readFileSync(await downloaded(page, "Export"), "utf8"));
    const range = { key: base64("many/b/"), range_end: base64("many/b0") };
    assert.deepEqual(kvs, (await call(one.url, "kv/range", range)).kvs);
    const field = "Type the prefix to confirm";
    await shows(await submit(page, "Delete prefix", { [field]: "many/" }), "not the prefix");
    await button(page, "Cancel").click();
    await act(page, "Delete prefix", { [field]: "many/b/" });
    await shows(page.getByRole("status"), "Deleted 250 keys");
  });
  await call(one.url, "kv/deleterange", { key: base64("many/"), range_end: base64("many0") });
});

test("a history ends at the compaction", async () => {
  await put("old", "1");
  await put("old", "2");
  const { revision } = (await put("old", "3")).header;
  const look = async (page: Page) => {
    await act(page, "Compact", { "Oldest revision to keep": String(revision - 1) });
    await checkPage(page);
    await page.goto(`${one.url}/console#/keys/old`);
    await shows(card(page, "History"), "Older versions are compacted");
    assert.equal(await page.getByRole("combobox", { name: "To" }).locator("option").count(), 2);
  };
  await visit(browser, `${one.url}/console#/maintenance`, look, /status of 400/);
});

// m2 has served the puts of the earlier tests, and now has none.
test("the charts begin with the past of every member", () =>
  visit(browser, one.url, async (page) => {
    const chart = (title: string, name: RegExp) =>
      card(page, title).getByRole("img", { name }).waitFor();
    await chart("Write latency", /m2: at most \d/);
    await chart("Memory", /m1: at most \d.*m2: at most \d.*m3: at most \d/);
    const history = await page.evaluate(async () => {
      const response = await fetch("/console/api/history", { headers: { "Quorate-Console": "1" } });
      return Object.values<{ at_ms: number }[]>(await response.json());
    });
    const first = Math.min(...history.map(([point]) => point?.at_ms ?? Infinity));
    assert(history.every((points) => points.length > 1));
    await shows(card(page, "Memory"), `Since ${new Date(first).toLocaleTimeString("en-GB")}`);
  }));

test("a follower's console moves the leader, and adds, promotes and removes a member", async () => {
  const statuses = await Promise.all(servers.map((it) => call(it.url, "maintenance/status", {})));
  const [own, next] = servers.filter(
    (_, at) => statuses[at].leader !== statuses[at].header.member_id,
  );
  const [client, peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
  const members = async () =>
    (await call(one.url, "cluster/member/list", { linearizable: true })).members;
  await visit(browser, `${own?.url}/console#/members`, async (page) => {
    await act(page, `Make leader ${next?.name}`);
    const { leader, header } = await call(`${next?.url}`, "maintenance/status", {});
    assert.equal(leader, header.member_id);

    await button(page, "Add member").click();
    await page.getByLabel("Name").fill("m4");
    await page.getByLabel("Peer URL").fill(`${peer}`);
    await page.getByLabel("Keep it a learner").check();
    await button(page, "Add").click();
    const flags = (await page.locator("dialog pre").innerText()).split(" \\\n");
    await button(page, "Close").click();
    flags.push(`--data-dir=${join(sandbox.directory, "m4")}`, `--listen-peer-urls=${peer}`);
    flags.push(`--listen-client-urls=${client}`, `--advertise-client-urls=${client}`);
    // Without a console, a member reports only its role and position to its peers.
    await sandbox.start(["server", "--enable-console=false", ...flags], "ready to serve");
    await shows(card(page, "Members").getByRole("row"), /^m4.*learner.*unknown.*0Promote/);
    await checkPage(page);
    await act(page, "Promote m4");
    assert.deepEqual(
      (await members()).map((it: { isLearner?: true }) => !it.isLearner),
      [true, true, true, true],
    );
    await act(page, "Remove m4");
    assert.equal((await members()).length, 3);
  });
});

test("services of Consul's API are shown with their health and addresses, and its keys too", async () => {
  const address = `127.0.0.1:${await freePorts(1)}`;
  const [server] = await sandbox.servers(1, [`--consul-http-addr=${address}`]);
  const register = async (ID: string, Status: string) => {
    const Check = { CheckID: `${ID}-http`, Name: "http", ServiceID: ID, Status, Output: MARKUP };
    const body = JSON.stringify({
      Node: "n",
      Address: "127.0.0.1",
      Service: { ID, Service: "web", Port: 8080, Tags: ["blue", "v2"] },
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
    await shows(card(page, "Nodes").getByRole("row"), /^n127.0.0.1$/);
    await checkPage(page);
    await page.getByRole("link", { name: "web" }).click();
    await shows(card(page, "Instances").getByRole("row"), /^web-2criticaln127.0.0.1:8080blue, v2$/);
    await fetch(`http://${address}/v1/kv/app/größe`, { method: "PUT", body: MARKUP });
    await open(page, "Consul keys");
    await page.getByRole("link", { name: "app/, 1 key" }).click();
    await page.getByRole("link", { name: "größe" }).click();
    await shows(card(page, "Value"), MARKUP);
    await checkPage(page);
  });
});

test("quorate server has no faults, and its routes are not for other pages", async () => {
  for (const path of ["/api/action", "/console/api/action", "/console/playground.js"]) {
    for (const method of ["GET", "POST"]) {
      assert.equal((await fetch(one.url + path, { method })).status, 404, path);
    }
  }
  assert.doesNotMatch(
    await (await fetch(`${one.url}/console/console.js`)).text(),
    /Partition|api\/action/,
  );
  for (const [path, method] of Object.entries({
    stream: "GET",
    history: "GET",
    leader: "POST",
    registry: "POST",
  })) {
    assert.equal((await fetch(`${one.url}/console/api/${path}`, { method })).status, 403, path);
  }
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

test("a frozen member becomes a finding, and only after a while", async () => {
  const statuses = await Promise.all(servers.map((it) => call(it.url, "maintenance/status", {})));
  const [own, frozen] = servers.filter(
    (_, at) => statuses[at].leader !== statuses[at].header.member_id,
  );
  frozen?.child.kill("SIGSTOP");
  await visit(browser, `${own?.url}`, async (page) => {
    await shows(card(page, "Members"), "no status");
    assert.doesNotMatch(await page.locator("main").innerText(), /does not answer/);
    await shows(card(page, "Findings"), `${frozen?.name} does not answer`);
  }).finally(() => frozen?.child.kill("SIGCONT"));
});

test("a new leader shows after a kill", async (context) => {
  const statuses = await Promise.all(servers.map((it) => call(it.url, "maintenance/status", {})));
  const follower = servers[statuses.findIndex((it) => it.leader !== it.header.member_id)];
  await visit(browser, `${follower?.url}/console`, async (page) => {
    const old = await leader(page);
    const killed = performance.now();
    servers.find((it) => it.name === old)?.child.kill("SIGKILL");
    const next = await leader(page, old);
    const took = Math.round(performance.now() - killed);
    context.diagnostic(`shown after ${took} ms`);
    await shows(
      card(page, "Members").getByRole("row", { name: new RegExp(`^${old}`) }),
      "unreachable",
    );
    await shows(card(page, "Leader history"), new RegExp(`${next}.*${old}`));
    await shows(card(page, "Findings"), new RegExp(`failure${old} does not answer`));
  });
});

test("without a quorum, root logs in and gets the findings, the keys and a backup", async () => {
  const [survivor, last] = servers.filter((it) => it.child.signalCode === null) as [Server, Server];
  const lines = ["put kept value", "user add root:top", "user grant-role root root", "auth enable"];
  for (const line of lines) await survivor.run(...line.split(" "));
  // A linearizable read ensures that this member has applied all of that.
  await survivor.run("--user=root:top", "get", "kept");
  last.child.kill("SIGKILL");
  await visit(browser, survivor.url, async (page) => {
    await logIn(page, "root", "top");
    await shows(page.locator("h1"), "No quorum");
    await shows(page.getByRole("banner"), "No quorum");
    const command = `quorate recover --data-dir ${survivor.data} as the owner`;
    await shows(page.locator(".findings .outage"), `On ${survivor.name}, run ${command}`);
    const printed = await survivor.run("--user=root:top", "doctor").catch((it) => it.stdout);
    const shown = (await page.locator(".outage :is(b, p)").allTextContents()).join("\n    ");
    assert(printed.replaceAll("`", "").toLowerCase().includes(shown.toLowerCase()), printed);
    await checkPage(page);

    await page.goto(`${survivor.url}/console#/keys/kept`);
    await hasContent(page, "value");
    await shows(page.locator("main"), `Possibly stale: this is the copy on ${survivor.name}`);
    assert(await button(page, "Delete").isDisabled());
    await open(page, "Members");
    await card(page, "Members").getByText("unreachable").nth(1).waitFor();
    assert(await button(page, "Add member").isDisabled());
    await open(page, "Leases");
    await shows(card(page, "Leases"), "No leases");
    await open(page, "Users");
    await shows(page.locator("main"), "Users and roles need a quorum");
    await open(page, "Maintenance");
    const file = await downloaded(page, "Download backup");
    assert(readFileSync(file).includes("kept"));
    await sandbox.run([
      "snapshot",
      "restore",
      file,
      `--data-dir=${join(sandbox.directory, "new")}`,
    ]);
  });
});
