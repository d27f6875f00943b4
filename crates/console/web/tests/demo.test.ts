// The README's first steps on `quorate demo`, and the playground's page of its database.

import assert from "node:assert/strict";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import type { Browser, Page } from "playwright-core";
import { button, card, checkPage, launch, shows, visit } from "./browser";
import { photograph } from "./photograph";
import { PATIENCE_MS, Sandbox } from "./programs";

const sandbox = new Sandbox();
let browser: Browser;
let demo: Awaited<ReturnType<Sandbox["start"]>>;

const start = (...flags: string[]) =>
  sandbox.start(["demo", "--sql-port=0", ...flags], "Press Ctrl-C");
const stop = () => demo.child.kill("SIGINT") && once(demo.child, "exit");
const link = () => /playground +(http\S+)/.exec(demo.output)?.[1] ?? "";
const dev = (line: string) => sandbox.run(["dev", ...line.split(" ")]);
const node = (page: Page, name: string) => page.getByRole("row", { name: new RegExp(`^${name}`) });

async function sql(text: string): Promise<string> {
  return sandbox.run(["sql", "shell", (await dev("url")).trim(), "--csv", "-c", text]);
}

async function until(read: () => Promise<string>, expected: RegExp): Promise<void> {
  const end = Date.now() + PATIENCE_MS;
  for (let text = await read(); !expected.test(text); text = await read()) {
    assert(Date.now() < end, text);
    await pause(500);
  }
}

before(async () => {
  await sandbox.prepare("demo");
  const waited = dev("wait").then(() => sql("SELECT * FROM products"));
  [browser, demo] = await Promise.all([launch(), start(), waited]);
});
after(() => Promise.all([browser?.close(), sandbox.close()]));

test("the shop has Unicode text, a load, and a statement that needs an index", async () => {
  assert.match(demo.output, /postgres:\/\/postgres@([\d.:]+,){2}[\d.:]+\/postgres\n/);
  assert.match(demo.output, /SQL console +http\S+ +\(user postgres, empty password\)/);
  assert.match(demo.output, /Open in a browser:\n.*\n.*\n +store console +http\S+\/console\n/);
  // Only the test's own ports cause the lines about moved ones.
  assert((demo.output.match(/^(?!quorate dev: port).*\n/gm) ?? []).length <= 24, demo.output);
  assert.match(await sql("SELECT upper(city) FROM customers WHERE name ILIKE 'ZOË%'"), /ZÜRICH/);
  await until(() => sql("SELECT max(id) > 20000 FROM orders"), /\nt/);
  const costliest = "SELECT query FROM pg_stat_statements ORDER BY total_exec_time DESC LIMIT 1";
  await until(() => sql(costliest), /ORDER BY o.placed_at/);
  assert.match(await sandbox.run(["doctor"]).catch((it) => it.stdout), /database \(.*3 nodes/);
});

test("invalid faults change nothing", async () => {
  await assert.rejects(dev("stop n7"), /no SQL node "n7": choose one of n1, n2, n3/);
  await assert.rejects(dev("partition n1 m1"), /no SQL node "m1"/);
  await assert.rejects(dev("partition n1 n2 n3"), /both sides/);
  await assert.rejects(dev("slow n1 --delay 11s"), /at most/);
  assert.doesNotMatch(await dev("status"), /stopped|cut off|slowed/);
});

test("the cluster notices a partition and a pause, and the status lists faults", () =>
  visit(browser, link(), async (page) => {
    // n2 both dials a link and receives one.
    await button(page, "Partition n2").click();
    await shows(node(page, "n2"), "unreachable");
    assert.match(await dev("status"), /n2 .*cut off from n1 n3/);
    await button(page, "Rejoin n2").click();
    await shows(node(page, "n2"), "live");
    await button(page, "Pause n1").click();
    await shows(card(page, "Events"), "reports n1 as unreachable");
    await dev("resume n1");
    await button(page, "Slow down n3").click();
    await until(() => dev("status"), /n3 .*slowed by 200 ms/);
    await button(page, "Heal everything").click();
    await shows(node(page, "n1"), "live");
  }));

test("the page, the status and the doctor report an outage", () =>
  visit(browser, link(), async (page) => {
    await shows(page.locator("h1"), "ranges on 3 nodes");
    for (const name of ["n1", "n2"]) await dev(`stop ${name}`);
    await shows(page.locator("h1"), "does not answer");
    await photograph(page, "database-outage");
    assert.match(await dev("status"), /n1 +stopped[\s\S]*Cannot read the ranges/);
    await assert.rejects(sandbox.run(["doctor"]), {
      stdout: /FAILURE: database: .*quorum[\s\S]*quorate dev start n2/,
    });
    await dev("heal");
    await shows(page.locator("h1"), "ranges on 3 nodes");
  }));

test("ranges move from a stopped node to an added one", () =>
  visit(browser, link(), async (page) => {
    await sql('CREATE TABLE "<b>x</b>" (id int PRIMARY KEY) WITH (replicas = 5)');
    await shows(page.locator(".legend"), "<b>x</b>");
    await sql('ALTER TABLE "<b>x</b>" RESET (replicas)');
    await button(page, "Stop n3").click();
    await shows(node(page, "n3"), "stopped");
    await shows(button(page, "Start n3"), "Start");
    assert.match(await sql("SELECT count(*) FROM customers"), /250/);
    const findings: string = await sandbox.run(["doctor"]).catch((it) => it.stdout);
    assert.match(findings, /FAILURE: database: quorate dev has stopped n3, so node 3/);
    assert.doesNotMatch(findings, /WARNING: database: (quorate dev|too few)|end of file/);
    await button(page, "Add a node").click();
    await node(page, "n4").getByRole("img").first().waitFor();
    await photograph(page, "database");
    await until(() => dev("status"), /n3 +stopped +0 .*\nn4 +running +[1-9]/);
    await checkPage(page);
    await page.getByLabel("Rewind").press("Home");
    await shows(node(page, "n3"), "live");
  }));

test("a restart keeps changes and added nodes, and a decommissioned node stays away", async () => {
  await sql("UPDATE customers SET name = 'mine' WHERE id = 1");
  await stop();
  demo = await start("--no-load");
  assert.match(await sql("SELECT name FROM customers WHERE id = 1"), /mine/);
  assert.equal((await dev("url")).split(",").length, 4);
  const peer = /127\S+/.exec(await sql("SELECT address FROM quorate.nodes WHERE id = 1"));
  await sandbox.run(["sql", "decommission", "3", `--peer-address=${peer}`]);
  await until(() => dev("status"), /\nn2 .*\nn4 /);
});

test("the demo refuses a database that it did not create", async () => {
  await stop();
  rmSync(join(sandbox.directory, "quorate/demo/sql-nodes/demo"));
  await assert.rejects(sandbox.run(["demo", "--sql-port=0"]), /did not create/);
});
