// Takes the pictures of the README and the manual, from real clusters. The argument `members`,
// `database` or `mesh` takes only that part.

import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import type { Page } from "playwright-core";
import { button, card, launch, leader, logIn, open, shows, visit } from "./browser";
import { type SqlNode, sqlNodes } from "./database";
import { base64, call, freePorts, Sandbox } from "./programs";

const IMAGES = "../../../docs/images";
/** The load runs for as long as the charts are wide. */
const LOAD_S = 60;
const ZONES = ["central", "east", "west"];

const [sandbox, browser] = [new Sandbox(), await launch()];

async function save(page: Page, name: string, colorScheme: "light" | "dark", height?: number) {
  await page.emulateMedia({ colorScheme });
  const whole = await page.evaluate(() => document.body.scrollHeight);
  const clip = { x: 0, y: 0, width: 1280, height: Math.min(height ?? whole, whole) };
  // A replica that is still fading in would look like a follower.
  const animations = name.startsWith("sql") ? "disabled" : "allow";
  await page.screenshot({ path: join(IMAGES, `${name}.png`), fullPage: true, clip, animations });
}

async function load(url: string, member: number) {
  for (let tick = 0; tick < LOAD_S * 5; tick++) {
    const key = base64(`jobs/queue/${tick % 12}`);
    const puts = Array.from({ length: 2 + member + Math.sin(tick / 40 + member) }, () =>
      call(url, "kv/put", { key, value: base64("waiting") }),
    );
    const gets = Array.from({ length: 6 - 2 * member + Math.cos(tick / 60 + member) }, () =>
      call(url, "kv/range", { key }),
    );
    await Promise.all([...puts, ...gets, setTimeout(200)]);
  }
}

async function playground(page: Page) {
  for (const values of [
    ["a", "b"],
    ["c", "d", "e"],
  ]) {
    const old = await leader(page);
    await sandbox.run(["dev", "heal"]);
    for (const value of values) await sandbox.run(["dev", "propose", value]);
    await setTimeout(2500);
    await button(page, `Partition ${old}`).click();
    await page.getByLabel("Send to").selectOption(old);
    await button(page, "Propose").click();
    await leader(page, old);
  }
  await setTimeout(4000);
  await page.getByLabel("Send to").selectOption("");
  await button(page, "Propose").click();
  await shows(card(page, "Faults and proposals"), "at revision");
  await save(page, "playground", "light");
  await sandbox.run(["dev", "heal"]);
}

async function story(page: Page) {
  await page.getByRole("link", { name: "Stories" }).click();
  await page.getByRole("link", { name: "An overwritten entry" }).click();
  for (const step of [0, 1, 2]) {
    await page.locator(".primary").click();
    await page.locator(".done").nth(step).waitFor();
  }
  await page.locator(".flight").first().waitFor({ state: "attached" });
  await save(page, "story", "dark");
}

async function overviewAndKeys(page: Page, url: string) {
  const { ID: lease } = await call(url, "lease/grant", { TTL: "120" });
  await call(url, "kv/put", { key: base64("locks/backup"), lease });
  for (const [replicas, image] of [
    [2, "1.4.0"],
    [3, "1.4.0"],
    [5, "1.5.2"],
  ]) {
    const value = JSON.stringify({ image: `shop:${image}`, port: 8080, replicas, region: "north" });
    await sandbox.run(["put", "config/shop", value]);
  }
  for (const key of ["billing/limit", "billing/rates", "mail", "search/index"]) {
    await call(url, "kv/put", { key: base64(`config/${key}`) });
  }
  const { members } = await call(url, "cluster/member/list", {});
  await Promise.all(
    members.map((it: { clientURLs: [string] }, at: number) => load(it.clientURLs[0], at)),
  );
  await save(page, "console", "light", 960);
  await page.getByRole("link", { name: "Keys" }).click();
  await page.getByRole("link", { name: "config/" }).click();
  await page.getByRole("link", { name: "shop" }).click();
  await page.locator(".diff .added").first().waitFor();
  await save(page, "keys", "dark");
  await page.getByRole("link", { name: "Overview" }).click();
  for (const member of ["m2", "m3"]) await sandbox.run(["dev", "stop", member]);
  await card(page, "Members").getByText("unreachable").nth(1).waitFor();
  await shows(page.getByRole("banner"), "No quorum");
  await save(page, "no-quorum", "light", 700);
}

async function shop(node: SqlNode, seconds: number) {
  const end = Date.now() + seconds * 1000;
  while (Date.now() < end) {
    const texts = Array.from(
      { length: 120 + 25 * Math.sin(Date.now() / 8000) },
      (_, at) =>
        `${at % 4 ? "SELECT * FROM orders" : "UPDATE orders SET id = id"} WHERE id = ${at * 70}`,
    );
    await Promise.all([node.sql(...texts), setTimeout(500)]);
  }
}

/** A shop that grows from three nodes to six. */
async function growth(page: Page, node: SqlNode) {
  await node.sql("ALTER SYSTEM SET quorate.range_max_bytes = '512kB'");
  for (const [name, rows] of Object.entries({
    customers: 3000,
    orders: 11_000,
    payments: 4000,
    products: 900,
  })) {
    const inserts = Array.from(
      { length: rows / 100 },
      (_, at) =>
        `INSERT INTO ${name} SELECT ${at * 100} + generate_series(1, 100), repeat('x', 400)`,
    );
    await node.sql(
      `CREATE TABLE ${name} (id int PRIMARY KEY, note text)`,
      ...inserts,
      `ANALYZE ${name}`,
    );
  }
  await node.sql("ALTER SYSTEM SET quorate.move_rate = '64kB'");
  await shop(node, LOAD_S);
  await Promise.all([shop(node, 20), sqlNodes(sandbox, ZONES, node)]);
  await logIn(page, "postgres", "");
  await shows(card(page, "Moves"), "Moves from");
  await save(page, "sql-console", "light", 960);
  await open(page, "Ranges");
  // The first frames may still have estimated sizes.
  await shows(card(page, "Tables"), /products[34]\d\d KiB/);
  await page.locator(".map .arriving").first().waitFor();
  await save(page, "sql-ranges", "dark", 760);
}

async function database() {
  const [node] = (await sqlNodes(sandbox, ZONES)) as [SqlNode];
  await visit(browser, node.url, (page) => growth(page, node));
}

async function members() {
  const link = await sandbox.dev();
  let url = "";
  await visit(browser, link, async (page) => {
    url = new URL(
      (await page.getByRole("link", { name: "m1", exact: true }).getAttribute("href")) ?? "",
    ).origin;
    await playground(page);
    await story(page);
    await page.getByRole("link", { name: "Store" }).click();
    await leader(page);
  });
  await visit(browser, `${url}/console`, (page) => overviewAndKeys(page, url));
}

async function mesh() {
  const address = `127.0.0.1:${await freePorts(1)}`;
  await sandbox.servers(1, [`--consul-http-addr=${address}`]);
  for (const [source, destination, Action, Description] of [
    ["web", "api", "allow", ""],
    ["api", "db", "allow", ""],
    ["api", "payments", "allow", "Checkout"],
    ["*", "payments", "deny", "Card data"],
    ["metrics", "*", "allow", "Scrapes the services"],
    ["*", "*", "deny", ""],
  ]) {
    const path = `connect/intentions/exact?source=${source}&destination=${destination}`;
    const body = JSON.stringify({ Action, Description });
    await fetch(`http://${address}/v1/${path}`, { method: "PUT", body });
  }
  await visit(browser, `http://${address}/ui/#/intentions`, async (page) => {
    await shows(card(page, "All intentions"), "of 6");
    await save(page, "intentions", "light");
  });
}

try {
  for (const [name, take] of Object.entries({ members, database, mesh })) {
    if ((process.argv[2] ?? name) === name) await take();
  }
} finally {
  await Promise.all([browser.close(), sandbox.close()]);
}
