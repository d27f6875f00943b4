// The pages and actions for work on the database. The tests share a cluster, and the last one breaks it.

import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { act, button, card, checkPage, launch, logIn, open, shows, submit, visit } from "./browser";
import { run, type SqlNode, sqlNodes } from "./database";
import { Sandbox } from "./programs";

const MARKUP = "<img src=x onerror=alert(1)>";
const NAME = `${MARKUP}'"; --`;
const QUOTED = `"${NAME.replace('"', '""')}"`;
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
    `CREATE DATABASE "a/b%"`,
    `CREATE USER ada PASSWORD 'x'; CREATE USER oncall PASSWORD 'x' IN ROLE pg_monitor;
     CREATE ROLE ${QUOTED}; REVOKE CONNECT ON DATABASE "a/b%" FROM public;
     CREATE TABLE ${QUOTED} (id int PRIMARY KEY CHECK (id > 0), ${QUOTED} text DEFAULT '${MARKUP}');
     CREATE TABLE accounts (id int PRIMARY KEY, balance int); GRANT ALL ON accounts TO ada;
     CREATE VIEW rich AS SELECT id FROM accounts WHERE balance > 9; CREATE SEQUENCE runs;
     INSERT INTO accounts VALUES (1, 0)`,
    "ANALYZE",
  );
});
after(() => Promise.all([browser?.close(), sandbox.close()]));

function visitAs(user: string, use: (page: Page) => Promise<void>, expected?: RegExp) {
  const password = user === "postgres" ? "" : "x";
  return visit(
    browser,
    first.url,
    (page) => logIn(page, user, password).then(() => use(page)),
    expected,
  );
}

function follow(page: Page, name: string) {
  return page.getByRole("main").getByRole("link", { name }).first().click();
}

async function refused(page: Page, name: string, reason: RegExp, fields = {}) {
  await shows((await submit(page, name, fields)).getByRole("alert"), reason);
  await button(page, "Cancel").click();
}

/** Sends a request that the page would not, with its login. */
async function call(page: Page, path: string, data: object) {
  const token = await page.evaluate(() => sessionStorage.getItem("quorate-sql-token"));
  const headers = { "Quorate-Console": "1", Authorization: String(token) };
  return (await page.request.post(`${first.url}/console/api/${path}`, { headers, data })).text();
}

test("the schema shows definitions, and an owner changes replicas after a confirmation", () =>
  visitAs("postgres", async (page) => {
    // A node finds events only after its first record.
    await open(page, "Nodes");
    await shows(card(page, "Disk"), /Node 1.*Node 2.*Node 3/);
    await open(page, "Schema");
    await shows(page.getByRole("row"), /accountspublictablepostgres1\d+ B/);
    await checkPage(page);
    await follow(page, "rich");
    await shows(card(page, "Definition"), "balance > 9");
    await follow(page, "All tables");
    await page.getByLabel("Database").selectOption("a/b%");
    await shows(page.getByRole("main"), "no tables yet");
    await page.goBack();
    await shows(page.getByRole("row"), "accounts");
    await page.getByLabel("Find tables").fill(`'"`);
    await page.getByRole("link", { name: "accounts" }).waitFor({ state: "detached" });
    await follow(page, "onerror");
    await shows(card(page, "Columns"), `${NAME}textDEFAULT '${MARKUP}'`);
    await shows(card(page, "Indexes"), /btree \(id\)ready/);
    await shows(card(page, "Constraints"), "CHECK (id > 0)");
    await checkPage(page);
    const options = () => first.sql("SELECT reloptions FROM pg_class WHERE reloptions IS NOT NULL");
    await button(page, "Change replicas").click();
    await page.getByRole("combobox").selectOption("5");
    await button(page, "Cancel").click();
    assert.doesNotMatch(await options(), /replicas/);
    await shows(
      await submit(page, "Change replicas", { Replicas: "2" }),
      /now 2 replicas.*Warning/,
    );
    await button(page, "Close").click();
    await shows(page.getByRole("main"), "with replicas=2");
    await open(page, "Events");
    await shows(card(page, "Recent events"), /Range r\d+ split/);
    await page.goBack();
    await act(page, "Change replicas", { Replicas: "default" });
    assert.doesNotMatch(await options(), /replicas/);
  }));

test("dropped data counts for no table, and its events are listed", () =>
  visitAs("oncall", async (page) => {
    await second.sql(
      `CREATE TABLE "${MARKUP}" AS SELECT repeat('x', 1000) FROM generate_series(1, 600)`,
    );
    await open(page, "Events");
    await shows(page.getByRole("row"), `Created table ${MARKUP}1, 2, 3`);
    await checkPage(page);
    await second.sql(`DROP TABLE "${MARKUP}"`);
    await open(page, "Ranges");
    await shows(card(page, "Ranges"), /[56]\d\d KiB of dropped data, erased after \d/);
    await shows(card(page, "Tables"), /accounts\d+ B/);
    await checkPage(page);
  }));

test("statements are sorted and found, and no text runs for its plan", () =>
  visitAs("postgres", async (page) => {
    const change = `UPDATE accounts "${MARKUP}" SET balance = balance + -1 WHERE id = 1`;
    await second.sql("SELECT pg_stat_statements_reset()", ...Array(5).fill(change), "VACUUM");
    await open(page, "Statements");
    assert.equal(await page.getByLabel("Sort by").inputValue(), "total_ms");
    const statements = { search: "", order: "total_ms" };
    const { rows } = JSON.parse(await call(page, "report", { statements }));
    assert(rows[0].total_ms >= rows[1].total_ms && rows[1].total_ms >= rows[2].total_ms);
    await page.getByLabel("Sort by").selectOption("Calls");
    await shows(page.getByRole("row").nth(1), MARKUP);
    await checkPage(page);
    await page.getByLabel("Find statements").fill("Update");
    await page.getByRole("link", { name: "VACUUM" }).waitFor({ state: "detached" });
    await follow(page, "UPDATE");
    await shows(card(page, "Steps of the plan"), "Update on accounts");
    await page.getByText("Plan it with values").click();
    await checkPage(page);
    for (const [text, answer] of Object.entries({
      "SELECT 1; COMMIT; BEGIN READ WRITE; DELETE FROM accounts; COMMIT": "multiple commands",
      "ANALYZE DELETE FROM accounts": "syntax error",
      "WITH gone AS (DELETE FROM accounts) SELECT nextval('runs')": "Delete on accounts",
    })) {
      await page.getByLabel("Statement to plan").fill(text);
      await button(page, "Show plan").click();
      await shows(card(page, "Plan"), answer);
    }
    assert.match(await first.sql("SELECT balance, nextval('runs') FROM accounts"), /\n-5,1\n/);
  }));

test("a blocker is ended with the right to do so, and the wait and the conflict are counted", () =>
  visitAs("oncall", async (page) => {
    const hold = (text: string) =>
      second.sql(`BEGIN; ${text}`, `SELECT pg_sleep(600), '${MARKUP}'`);
    const holder = assert.rejects(hold("DELETE FROM accounts; SELECT pg_advisory_lock(1)"));
    await open(page, "Activity");
    await shows(page.getByRole("row"), "pg_sleep");
    const change = "UPDATE accounts SET balance = 7";
    const waiter = third.sql("SELECT pg_advisory_lock(2)", change);
    await shows(card(page, "Lock waits"), /balance = 7.*a row of accounts.*<img/);
    const loser = assert.rejects(
      third.sql(
        "BEGIN ISOLATION LEVEL REPEATABLE READ",
        "SELECT pg_advisory_lock(2) FROM accounts",
        change,
      ),
      /serialize/,
    );
    await shows(card(page, "Lock waits"), /an advisory lock.*waits too/);
    await checkPage(page);
    await card(page, "Lock waits").getByRole("button").first().click();
    await button(page, "End session").click();
    await shows(page.getByRole("dialog").getByRole("alert"), "permission denied");
    await checkPage(page);
    await visitAs("postgres", async (page) => {
      // The user's own waiting query does not stand in the way of an action.
      await open(page, "Query");
      await run(page, "SELECT pg_advisory_lock(1)");
      await open(page, "Activity");
      await card(page, "Lock waits").getByRole("button").first().click();
      await button(page, "End session").click();
      await shows(page.getByRole("status"), "Ended session");
    });
    await Promise.all([holder, waiter, loser]);
    await button(page, "Cancel").click();
    await open(page, "Statements");
    await follow(page, "UPDATE accounts SET balance = $1");
    await shows(page.getByRole("main"), /Lock waits[1-9][\d.]* m?sRetries0Conflicts1/);
    await shows(card(page, "Plan"), "permission denied for table accounts");
  }));

test("a role's time limit does not end its backup", async () => {
  await first.sql("CREATE USER bo SUPERUSER PASSWORD 'x'");
  await first.sql("ALTER USER bo SET transaction_timeout = 1");
  await visitAs("bo", async (page) => {
    await open(page, "Events");
    const backup = { location: join(sandbox.directory, "unhurried"), incremental: false };
    assert.match(await call(page, "errand", { database: "postgres", backup }), /SELECT 1/);
  });
});

test("a superuser starts a backup, which outlasts its page", () =>
  visitAs(
    "postgres",
    async (page) => {
      const Location = join(sandbox.directory, NAME);
      await first.sql("SELECT pg_create_logical_replication_slot('mirror', 'pgoutput')");
      await open(page, "Backups");
      await shows(card(page, "Replication slots"), "mirrorpostgresunused");
      await shows(card(page, "Backups"), "There are none");
      await refused(page, "Back up now", /Failed/, { Location: "relative" });
      await act(page, "Back up now", { Location });
      assert.match(await sandbox.run(["sql", "backups", Location]), /full.*complete/);
      await first.sql(
        "CREATE TABLE large (filler text)",
        ...Array(30).fill(
          "INSERT INTO large SELECT repeat('x', 1000) FROM generate_series(1, 100)",
        ),
        "ALTER SYSTEM SET quorate.backup_rate = '64kB'",
      );
      await submit(page, "Back up now", { Location, Kind: "full" });
      await shows(card(page, "Under way"), NAME);
      await page.reload();
      await refused(page, "Back up now", /another backup/, { Location });
      await first.sql("ALTER SYSTEM RESET quorate.backup_rate");
      await open(page, "Events");
      await page.getByText("A backup by postgres is complete").nth(1).waitFor();
      await first.sql(`ALTER SYSTEM SET quorate.backup_to = $$${Location}$$`);
      await open(page, "Backups");
      await shows(card(page, "Backups"), /full.*complete.*full.*complete/);
      await checkPage(page);
    },
    /status of 429/,
  ));

test("a monitor sees resources, roles and settings, but starts no backup", () =>
  visitAs("oncall", async (page) => {
    await open(page, "Nodes");
    await shows(card(page, "Memory"), /Node 1 [\d.]+ MiB.*Node 3 [\d.]+ MiB/);
    await shows(card(page, "Processor, % of one core"), /Node 2 [\d.]+ %/);
    await checkPage(page);
    await open(page, "Settings");
    await shows(card(page, "Roles"), `${NAME}–`);
    await shows(card(page, "Roles"), "oncallloginpg_monitor");
    await shows(card(page, "Settings"), "quorate.replicas3");
    await checkPage(page);
    await open(page, "Backups");
    await shows(page.getByRole("main"), "Only a superuser can");
    assert(await button(page, "Back up now").isDisabled());
    const backup = { location: join(sandbox.directory, "refused"), incremental: false };
    assert.match(await call(page, "errand", { database: "postgres", backup }), /42501/);
    assert(!existsSync(backup.location));
    await call(page, "errand", { database: "postgres", backup: { ...backup, location: "\0" } });
    assert.doesNotMatch(await call(page, "report", { events: {} }), /backup by oncall/);
  }));

test("a plain role gets nothing beyond its rights", () =>
  visitAs("ada", async (page) => {
    await open(page, "Schema");
    await follow(page, "accounts");
    assert(await button(page, "Change replicas").isDisabled());
    const statement = { text: "ALTER TABLE public.accounts SET (replicas = 1)", parameters: [] };
    assert.match(await call(page, "errand", { database: "postgres", statement }), /must be owner/);
    for (const report of [
      { events: {} },
      { resources: { within_ms: 1 } },
      { sizes: { database: "a/b%" } },
    ])
      assert.match(await call(page, "report", report), /this needs/);
    await open(page, "Statements");
    await page.getByLabel("Find statements").fill("balance");
    await shows(card(page, "Workload"), /No statement matches.*pg_read_all_stats/);
    await open(page, "Settings");
    await shows(card(page, "Settings"), "quorate.replicas3");
  }));

test("the query page completes, remembers, unfolds JSON and exports", () =>
  visitAs("ada", async (page) => {
    await page.waitForResponse(/errand/);
    const editor = page.getByLabel("SQL");
    for (const [typed, name] of Object.entries({
      "SELECT FROM accou": "accounts",
      " ORDER BY balan": "balance",
    })) {
      await editor.pressSequentially(typed);
      await page.getByRole("option", { name, selected: true }).waitFor();
      await page.keyboard.press("Tab");
    }
    await page.reload();
    await shows(editor, "SELECT FROM accounts ORDER BY balance");
    await run(page, "SELECT '=1+1' AS a, 'é' AS b", "=1+1");
    for (const [name, start] of Object.entries({
      CSV: `\ufeff"a","b"\r\n"'=1+1","é"`,
      XLSX: "PK",
    })) {
      const [file] = await Promise.all([
        page.waitForEvent("download"),
        button(page, `Export ${name}`).click(),
      ]);
      assert(readFileSync(await file.path(), "utf8").startsWith(start), name);
    }
    await run(page, "SELECT generate_series(1, 1001)", "The first 1,000");
    await button(page, "Export CSV").click();
    await shows(page.getByRole("status"), "only what this page shows");
    await run(page, "ALTER USER oncall PASSWORD 'secret'", "42501");
    assert.doesNotMatch(await page.evaluate(() => JSON.stringify(sessionStorage)), /secret/);
    await page.reload();
    await run(page, `SELECT '{"${MARKUP}": [9007199254740993]}'::jsonb`, MARKUP);
    for (const depth of [0, 1]) await page.locator(".json summary").nth(depth).click();
    await shows(page.getByRole("listitem"), /^0: 9007199254740993$/);
    await page.getByText("History (3)").click();
    await page.getByRole("button", { name: "=1+1" }).click();
    await shows(editor, "'=1+1' AS a");
    await checkPage(page);
    await button(page, "Log out").click();
    assert.equal(await page.evaluate(() => sessionStorage.length), 0);
  }));

test("in an outage, pages and actions work or say why not", () =>
  visitAs("postgres", async (page) => {
    void first.sql("SELECT pg_sleep(600)").catch(() => {});
    await open(page, "Schema");
    await follow(page, "accounts");
    await shows(card(page, "Columns"), "balance");
    await visitAs("postgres", async (other) => {
      await open(other, "Backups");
      await button(other, "Back up now").click({ trial: true });
      for (const node of [second, third]) node.child.kill("SIGKILL");
      await shows(page.getByRole("banner"), "No quorum");
      await refused(other, "Back up now", /quorum/, { Location: sandbox.directory });
    });
    await refused(page, "Change replicas", /quorum/);
    await open(page, "Activity");
    await page.getByRole("row", { name: "pg_sleep" }).getByRole("button").click();
    await button(page, "End session").click();
    await shows(page.getByRole("dialog").getByRole("alert"), "quorum");
    await button(page, "Cancel").click();
    for (const [title, name, text] of [
      ["Schema", "Tables and views", /Not available.*quorum/],
      ["Backups", "Replication slots", /Not available.*quorum/],
      ["Settings", "Roles", /Not available.*quorum/],
      ["Events", "Recent events", /Node 3 does not answer/],
      ["Nodes", "Disk", /Node 1 \d/],
      ["Statements", "Workload", /pg_class/],
    ] as const) {
      await open(page, title);
      await shows(card(page, name), text);
    }
    await follow(page, "FROM pg_constraint");
    await shows(card(page, "Plan"), /Not available.*quorum/);
    await checkPage(page);
    await open(page, "Query");
    await run(page, "TABLE accounts", "quorum");
  }).finally(() => first.child.kill("SIGKILL")));
