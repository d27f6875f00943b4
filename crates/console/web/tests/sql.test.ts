// The console of the database, in a browser. The tests share a cluster, and the last one breaks it.

import assert from "node:assert/strict";
import { once } from "node:events";
import { request } from "node:http";
import { after, before, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import type { Browser, Page } from "playwright-core";
import { button, card, checkPage, launch, logIn, open, shows, visit } from "./browser";
import { run, type SqlNode, sqlNodes } from "./database";
import { PATIENCE_MS, Sandbox } from "./programs";

const MARKUP = "<img src=x onerror=alert(1)>";
const REFUSED = /status of 401/;
const sandbox = new Sandbox();
let browser: Browser;
let first: SqlNode;
let second: SqlNode;
let third: SqlNode;

before(async () => {
  const [launched, nodes] = await Promise.all([launch(), sqlNodes(sandbox, ["a", "b", "c"])]);
  browser = launched;
  [first, second, third] = nodes as [SqlNode, SqlNode, SqlNode];
  await first.sql(
    "CREATE DATABASE shop",
    `CREATE USER ada PASSWORD 'pässword'; CREATE USER oncall PASSWORD 'watch' IN ROLE pg_monitor;
     CREATE TABLE "${MARKUP}" (); CREATE TABLE orders (id int PRIMARY KEY);
     INSERT INTO orders VALUES (1); GRANT ALL ON orders TO ada`,
  );
});
after(() => Promise.all([browser?.close(), sandbox.close()]));

function visitAs(
  user: string,
  password: string,
  use: (page: Page) => Promise<void>,
  expected?: RegExp,
) {
  return visit(
    browser,
    first.url,
    (page) => logIn(page, user, password).then(() => use(page)),
    expected,
  );
}

/** Calls the first node as its page would, and reads the first line. `fetch` cannot set the host. */
async function call(path: string, body: unknown, more: Record<string, string> = {}) {
  const headers = { "Quorate-Console": "1", ...more };
  const sent = request(`${first.url}/console/api/${path}`, { method: "POST", headers });
  const [response] = await once(sent.end(JSON.stringify(body)), "response");
  let text = "";
  for await (const part of response) {
    text += part;
    if (text.endsWith("\n")) break;
  }
  const isJson = !response.headers["content-type"]?.startsWith("text/plain");
  return { status: response.statusCode, ...(isJson && JSON.parse(text)) };
}

async function tokenOf(user: string, password: string) {
  return { Authorization: (await call("login", { user, password })).token };
}

async function until(holds: () => Promise<boolean>) {
  const deadline = Date.now() + PATIENCE_MS;
  while (!(await holds())) assert(await setTimeout(100, Date.now() < deadline), String(holds));
}

test("only the console's own page gets in, and only with a current login", async () => {
  const [trusted, query] = [
    { user: "postgres", password: "" },
    { database: "postgres", text: "" },
  ];
  for (const [name, value, status] of [
    ["Origin", first.url, 200],
    ["Origin", second.url, 403],
    ["Host", "site.example", 421],
    ["Via", "proxy", 401],
  ] as const) {
    assert.equal((await call("login", trusted, { [name]: value })).status, status, name);
  }
  assert.equal(
    (
      await fetch(`${first.url}/console/api/login`, {
        method: "POST",
        body: JSON.stringify(trusted),
      })
    ).status,
    403,
  );
  assert.match(
    (await fetch(first.url)).headers.get("content-security-policy") ?? "",
    /frame-ancestors 'none'/,
  );
  for (const path of ["query", "stream", "feed", "cancel", "errand", "report"])
    assert.equal((await call(path, query)).status, 401);

  const guest = { user: "guest", password: "x" };
  for (const change of [
    "NOLOGIN",
    "VALID UNTIL '2001-01-01'",
    "CONNECTION LIMIT 0",
    "LOGIN; DROP USER guest",
  ]) {
    await second.sql("DROP USER IF EXISTS guest; CREATE USER guest PASSWORD 'x'");
    const token = await tokenOf("guest", "x");
    await second.sql(`ALTER USER guest ${change}`);
    assert.equal((await call("query", query, token)).status, 401, change);
    assert.equal((await call("login", guest)).status, 401, change);
  }
  const attempts = await Promise.all(Array.from({ length: 10 }, () => call("login", guest)));
  assert.equal(attempts.filter((it) => it.status === 429).length, 1);

  const ada = await tokenOf("ada", "pässword");
  for (const wish of ["overview", { ranges: { search: "", page: 0 } }]) {
    assert.deepEqual(Object.keys(await call("stream", wish, ada)).sort(), [
      "databases",
      "health",
      "own",
      "status",
      "user",
    ]);
  }
  await call("logout", {}, ada);
  assert.equal((await call("stream", "query", ada)).status, 401);
});

test("the feed shows commits from another node live, within the role's rights", () =>
  visitAs("ada", "pässword", async (page) => {
    await second.sql(`CREATE TABLE news (id bigint PRIMARY KEY, title text);
      INSERT INTO news VALUES (1, 'first'), (-1, 'hidden'); GRANT SELECT ON news TO ada`);
    await open(page, "Feed");
    await page.getByLabel("Tables").fill("news");
    await page.getByLabel("Filter").fill("idd > 0");
    await button(page, "Follow").click();
    await shows(page.getByRole("alert"), 'column "idd" does not exist');
    await page.getByLabel("Filter").fill("title <> 'hidden'");
    await page.getByLabel("Current rows first").check();
    await button(page, "Follow").click();
    const changes = card(page, "Changes");
    await shows(changes, /initial.*first/);
    await second.sql(`INSERT INTO news VALUES (9007199254740993, '${MARKUP}')`);
    await shows(changes, `{"id": 9007199254740993, "title": "${MARKUP}"}`);
    await button(page, "Pause").click();
    await second.sql("UPDATE news SET title = 'hidden' WHERE id = 1");
    await button(page, "Resume").click();
    await shows(changes, /commit.*delete/);
    const operations = await changes.locator("td:first-child").allTextContents();
    assert.equal(operations.join(" "), "commit delete commit insert commit initial");
    await checkPage(page);
    await second.sql("REVOKE SELECT ON news FROM ada");
    await shows(page.getByRole("alert"), "permission denied for table news");
    await second.sql("DROP TABLE news");
  }));

test("a role runs queries with its own rights, and gets text", () =>
  visitAs(
    "ada",
    "wrong",
    async (page) => {
      await shows(page.getByRole("alert"), "password is wrong");
      await logIn(page, "ada", "pässword");
      await run(page, `TABLE "${MARKUP}"`, `42501: permission denied for table ${MARKUP}`);
      assert.deepEqual(await page.getByRole("navigation").getByRole("link").allTextContents(), [
        "Schema",
        "Statements",
        "Activity",
        "Query",
        "Feed",
        "Settings",
      ]);
      await run(page, "BEGIN; DELETE FROM orders", /DELETE 1.*rolled back/);
      await run(page, "COPY orders TO STDOUT; COPY orders FROM STDIN", /COPY 1.*0A000/);
      await run(page, "SELECT generate_series(1, 1200)", "The first 1,000 of 1,200 rows");
      await run(page, "SELECT repeat('€', 5000)", "€… (15000 bytes)");
      await page.getByLabel("Database").selectOption("shop");
      const values = `user, current_database(), 9007199254740993, NULL, '${MARKUP}'`;
      await run(
        page,
        `DROP TABLE IF EXISTS t; SELECT ${values};\nSELECT '🙂', absent`,
        /NOTICE.*42703.*Line 2/s,
      );
      assert.deepEqual(await page.getByRole("cell").allTextContents(), [
        "ada",
        "shop",
        "9007199254740993",
        "NULL",
        MARKUP,
      ]);
      assert.equal(await page.locator("mark").textContent(), "absent");
      await checkPage(page);
    },
    REFUSED,
  ));

test("a lock wait names its blocker, and a query ends by cancel or with its login", async () => {
  const sleepers = "FROM pg_stat_activity WHERE query LIKE 'SELECT pg_sleep%'";
  const sleeping = (count: number) =>
    until(async () => (await first.sql(`SELECT count(*) ${sleepers}`)).endsWith(`${count}\n`));
  const holder = assert.rejects(second.sql("BEGIN; DELETE FROM orders", "SELECT pg_sleep(80)"));
  await sleeping(1);
  await visitAs(
    "ada",
    "pässword",
    async (page) => {
      await run(page, "UPDATE orders SET id = 2");
      await open(page, "Activity");
      await shows(card(page, "Lock waits"), /SET id = 2.*a row of orders.*hidden.*postgres in/);
      assert.doesNotMatch(await page.locator("main").innerText(), /pg_sleep|CREATE/);
      await first.sql("GRANT pg_read_all_stats TO ada");
      await shows(card(page, "Lock waits"), "pg_sleep(80)");
      await checkPage(page);
      await open(page, "Statements");
      await shows(card(page, "Workload"), "CREATE DATABASE");
      await open(page, "Query");
      await button(page, "Cancel").click();
      await shows(card(page, "Results"), "due to user request");
      for (const end of [() => page.reload(), () => second.sql("ALTER USER ada PASSWORD 'new'")]) {
        await run(page, "SELECT pg_sleep(50); INSERT INTO orders VALUES (3)");
        await sleeping(2);
        await end();
        await sleeping(1);
      }
      await page.getByText("Your login has ended").waitFor();
    },
    REFUSED,
  );
  await Promise.all([first.sql(`SELECT pg_terminate_backend(pid) ${sleepers}`), holder]);
  assert.equal(await first.sql("TABLE orders"), "id\n1\n");
});

test("a monitor sees the traffic of all nodes, and a table follow its rule", () =>
  visitAs("oncall", "watch", async (page) => {
    await shows(page.locator("main"), /3 of 3 nodes up.*all ranges healthy/);
    await page.getByRole("img", { name: /^p50: at most \d/ }).waitFor();
    await shows(card(page, "Zone b"), second.peer);
    await checkPage(page);
    await open(page, "Ranges");
    await shows(card(page, "Ranges"), `the catalog, ${MARKUP}, orders`);
    assert.doesNotMatch(await card(page, "Ranges").innerText(), /\/min/);
    await page.getByLabel("Find tables").fill("ORD");
    await card(page, "Tables").getByText(MARKUP).waitFor({ state: "detached" });
    await page.getByRole("link", { name: "orders" }).click();
    await first.sql("ALTER TABLE orders SET (replicas = 1, zones = c)");
    await shows(page.locator("main"), "1 replica in c");
    await checkPage(page);
    await shows(card(page, "Ranges").getByRole("row"), /ordershealthy33/);
    await card(page, "Replicas").getByRole("img", { name: "on node 3: leader" }).waitFor();
    assert.equal(await card(page, "Replicas").getByRole("img").count(), 1);
  }));

test("the pages show lost nodes, also on a node that starts without a quorum", () =>
  visitAs(
    "oncall",
    "watch",
    async (page) => {
      await open(page, "Query");
      second.child.kill("SIGKILL");
      await shows(card(page, "Findings"), /are under-replicated.*Node 2 does not answer/);
      third.child.kill("SIGKILL");
      await shows(
        card(page, "Findings"),
        /are unavailable.*the catalog.*orders.*Nodes 2, 3 do not/,
      );
      first.child.kill("SIGKILL");
      await once(first.child, "exit");
      const { child } = await first.start();
      await logIn(page, "oncall", "watch");
      await page.getByRole("link", { name: "Show the ranges" }).click();
      await shows(card(page, "Ranges").getByRole("row"), "?ordersunavailable");
      await open(page, "Nodes");
      await shows(page.getByRole("row"), /Node 3.*unreachable/);
      await checkPage(page);
      child.kill("SIGKILL");
    },
    /status of (401|503)|net::ERR/,
  ));
