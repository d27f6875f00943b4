// The playground of `quorate dev`: faults, stories and traces.

import assert from "node:assert/strict";
import { existsSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { button, card, checkPage, launch, leader, shows, tabTo, visit } from "./browser";
import { photograph } from "./photograph";
import { Sandbox } from "./programs";

/** A screen of 1366 × 768, without the bars of the browser. */
const LAPTOP = { width: 1366, height: 660 };
const sandbox = new Sandbox();
const data = join(sandbox.directory, "quorate/dev");
let browser: Browser;
let link: string;

before(async () => {
  [browser, link] = await Promise.all([launch(), sandbox.dev()]);
});
after(() => Promise.all([browser?.close(), sandbox.close()]));

const dev = (line: string) => sandbox.run(["dev", ...line.split(" ")]);
const log = (page: Page, name: string) =>
  card(page, "Logs").getByRole("row", { name: new RegExp(`^${name}`) });
const marked = (page: Page) =>
  page
    .locator("td.marked")
    .evaluateAll((cells) => cells.map((it) => it.firstElementChild?.ariaLabel ?? "none"));

/** Commits a value. On a busy machine, an election can interrupt the first attempts. */
async function propose(line: string, attempts = 5): Promise<string> {
  return dev(`propose ${line}`).catch((error) =>
    attempts > 1 ? propose(line, attempts - 1) : Promise.reject(error),
  );
}

/** Waits until all logs end with the same committed entries. */
function untilEqual(page: Page) {
  return page.waitForFunction(() => {
    const rows = [...document.querySelectorAll(".logs tbody tr")];
    const logs = rows.map((row) =>
      [...row.querySelectorAll("td")].findLastIndex((it) => it.querySelector(".entry")),
    );
    return new Set(logs).size === 1 && !document.querySelector(".logs .uncommitted, .logs .down");
  });
}

test("a partition isolates the leader, and its healing makes the logs equal", () =>
  visit(browser, link, async (page) => {
    assert.doesNotMatch(page.url(), /token/);
    await page.locator(".flight .heartbeat").first().waitFor({ state: "attached" });
    const old = await leader(page);
    const node = page.getByRole("button", { name: new RegExp(`^${old}.*leader$`) });
    await page.locator(".node .timer").nth(1).waitFor({ state: "attached" });
    assert.equal(await node.locator(".timer").count(), 0);
    await node.click();
    await shows(
      card(page, `State of ${old}`),
      /Roleleader.*timernoneKnown on m\d\d+Known on m\d\d/,
    );
    await page
      .getByRole("button", { name: /follower$/ })
      .first()
      .press("Enter");
    await shows(page.locator(".state"), new RegExp(`Leader${old}Election timer[\\d.]+ m?s$`));
    await tabTo(button(page, `Partition ${old}`));
    await page.keyboard.press("Space");
    // The followers hear no leader, so their timers run down.
    await page.waitForFunction(() =>
      [...document.querySelectorAll<SVGElement>(".node .timer")].some(
        (it) => Number.parseFloat(it.style.strokeDashoffset) > 0.5,
      ),
    );
    await page.locator(".link.cut").nth(1).waitFor({ state: "attached" });
    await page.locator(".flight.lost").first().waitFor({ state: "attached" });
    await leader(page, old);
    await page.getByLabel("Value").fill("<b>apart</b>");
    await page.keyboard.press("Enter");
    await shows(card(page, "Faults and proposals"), "committed playground/value");
    const rows = (await dev("status"))
      .trim()
      .split("\n")
      .slice(1)
      .map((row) => row.split(/ +/));
    const commits = new Map(rows.map(([name, , , , commit]) => [name, Number(commit)]));
    assert(Number(commits.get(old)) < Math.max(...commits.values()), "the old leader is behind");
    await checkPage(page);
    await button(page, "Heal everything").click();
    await untilEqual(page);
    assert.equal(await page.locator(".link.cut").count(), 0);
    assert.equal(await sandbox.run(["get", "playground/value"]), "<b>apart</b>\n");
  }));

test("buttons and commands stop, pause and slow down members", () =>
  visit(browser, link, async (page) => {
    const first = await leader(page);
    await button(page, `Stop ${first}`).click();
    const second = await leader(page, first);
    await shows(log(page, first), "stopped");
    await assert.rejects(dev(`propose x --member ${first}`), /is not running/);
    await dev(`start ${first}`);
    await untilEqual(page);

    await dev(`pause ${second}`);
    await shows(log(page, second), "paused");
    const term = /term (\d+)/.exec(
      (await page.locator(`.lane[aria-label^="${second}"]`).getAttribute("aria-label")) ?? "",
    );
    assert(term, "the time line has its terms");
    await leader(page, second);
    await button(page, `Resume ${second}`).click();
    await untilEqual(page);

    await button(page, "Slow down m1").click();
    await shows(card(page, "Faults and proposals"), "delayed by 200 ms");
    const began = performance.now();
    await propose("slowly --member m1");
    assert(performance.now() - began >= 400, "a commit needs a round trip of m1");
    await button(page, "Speed up m1").waitFor();
    await dev("heal");
    await button(page, "Slow down m1").waitFor();
  }));

test("the faults fit on a laptop beside the picture, which can be rewound", () =>
  visit(browser, link, async (page) => {
    await page.setViewportSize(LAPTOP);
    await untilEqual(page);
    await checkOnScreen(page);
    await button(page, "Stop m2").click();
    await shows(log(page, "m2"), "stopped");
    await page.getByLabel("Rewind").press("Home");
    await shows(log(page, "m2"), /leader|follower/);
    await photograph(page, "store");
    await button(page, "Back to now").click();
    await shows(log(page, "m2"), "stopped");
    await dev("heal");
    await untilEqual(page);
    await page.getByRole("link", { name: "Database" }).click();
    await shows(page.locator(".notice"), "no SQL nodes");
    await checkPage(page);
    for (const line of ["add", "url", "stop n1"]) await assert.rejects(dev(line), /no SQL nodes/);
  }));

test("remedies name the commands of dev, and link the manual", async () => {
  const { members } = JSON.parse(readFileSync(join(data, "cluster.json"), "utf8"));
  await visit(
    browser,
    `http://127.0.0.1:${members[0].client_port}`,
    async (page) => {
      for (const name of ["m2", "m3"]) await dev(`stop ${name}`);
      const findings = page.locator(".findings");
      await shows(findings, `quorate dev heal --data-dir ${data}`);
      for (const text of [
        await findings.innerText(),
        await sandbox.run(["doctor"]).catch((it) => it.stdout),
      ]) {
        assert.match(text, /quorate dev start m2/);
        assert.doesNotMatch(text, /systemctl|journalctl|--force/);
      }
      await photograph(page, "outage");
      await checkPage(page);
      await findings.getByRole("link", { name: "docs/runbooks/store-recovery.md" }).first().click();
      await shows(page.locator("pre"), "quorate recover");
      await dev("heal");
    },
    /404/,
  );
});

test("every request needs the token, and invalid ones change nothing", async () => {
  const { origin, hash } = new URL(link);
  const token = hash.replace("#token=", "");
  const send = (path: string, token: string, body?: string) =>
    fetch(origin + path, {
      method: body ? "POST" : "GET",
      headers: { Authorization: `Bearer ${token}` },
      body,
    });
  for (const wrong of ["", token.slice(0, -1), "0".repeat(token.length)]) {
    assert.equal((await send("/api/action", wrong, '{"action":"stop","member":"m1"}')).status, 401);
    assert.equal(
      (await send("/api/story", wrong, '{"action":"begin","story":"minority"}')).status,
      401,
    );
    for (const path of [
      "status",
      "stream",
      "stories",
      "story/stream",
      "database/stream",
      "database/url",
      "database/doctor",
    ]) {
      assert.equal((await send(`/api/${path}`, wrong)).status, 401);
    }
  }
  assert.equal((await send("/api/action", token, '{"action":"explode"}')).status, 400);
  assert.match(
    await (await send("/api/story", token, '{"action":"begin","story":"x"}')).text(),
    /no story/,
  );
  await assert.rejects(dev("partition m1 m7"), /no member "m7": choose one of m1, m2, m3/);
  await assert.rejects(dev("partition m1 m2 m3"), /members on both sides/);
  await assert.rejects(dev("slow m1 --delay-ms 10001"), /at most 10000 ms/);
  await assert.rejects(dev("--fresh heal"), /--fresh applies only when the cluster starts/);
  await assert.rejects(dev(`heal --data-dir ${data}/none`), /no cluster runs in/);
  assert.doesNotMatch(await dev("status"), /stopped|cut off|slowed/);
  assert.equal((await dev("link")).trim(), link);
  assert.equal(statSync(join(data, "playground.json")).mode & 0o777, 0o600);
  await visit(browser, origin, (page) => shows(page.getByRole("alert"), "quorate dev link"));
});

/** The button, the current step, all members and their logs need no scrolling. */
async function checkOnScreen(page: Page) {
  const parts = page.locator(".primary, .faults, [aria-current=step], .network, .logs");
  const bottoms = await parts.evaluateAll((all) =>
    all.map((it) => it.getBoundingClientRect().bottom + scrollY),
  );
  assert(bottoms.length >= 3 && Math.max(...bottoms) <= LAPTOP.height, `they end at ${bottoms}`);
}

/** For each story: the step after which to look, and what the page must show then. */
const STORIES: [title: string, step: number, look: (page: Page) => Promise<unknown>][] = [
  ["The first election", 1, (page) => shows(log(page, "m1"), "leader")],
  ["A lost leader", 1, (page) => shows(card(page, "Events"), /m[23] leads term/)],
  [
    "A split vote",
    2,
    (page) => shows(card(page, "Logs"), /m1 candidate.*m2 follower.*m3 candidate/),
  ],
  ["A minority cannot commit", 2, (page) => shows(card(page, "Logs"), /m1 leader.*m3 leader/)],
  [
    "An overwritten entry",
    3,
    async (page) => {
      const [m1, m2, m3, m4, m5] = await marked(page);
      assert.match(`${m1}`, /uncommitted/);
      assert.deepEqual([m2, m3, m4], [m1, m1, "none"]);
      assert.notEqual(m5, m1);
      await checkPage(page);
    },
  ],
  ["A change of members", 3, (page) => shows(card(page, "Logs"), /m2 not a member.*m4 follower/)],
  ["A damaged disk", 3, (page) => shows(card(page, "Events"), /repaired its data.*found damage/)],
];

for (const [title, lookAfter, look] of STORIES) {
  test(`the story "${title}" runs to its end`, () =>
    visit(browser, link, async (page) => {
      await page.getByRole("link", { name: "Stories" }).click();
      await page.getByRole("link", { name: title }).waitFor();
      assert.equal(await page.locator(".stories").last().locator("li").count(), STORIES.length);
      await page.getByRole("link", { name: title }).click();
      await page.setViewportSize(LAPTOP);
      const guide = card(page, "What to look for");
      await guide.getByLabel("Slow motion").setChecked(title === "The first election");
      const steps = await guide.getByRole("listitem").count();
      for (let step = 1; step <= steps; step++) {
        await guide.locator(".primary").click();
        await checkOnScreen(page);
        await guide
          .locator(".done")
          .nth(step - 1)
          .or(page.getByRole("alert"))
          .waitFor();
        assert.deepEqual(await page.getByRole("alert").allTextContents(), []);
        if (step === lookAfter) await look(page);
      }
      await guide.locator(".lesson").waitFor();
    }));
}

test("leaving a story deletes its cluster, and the development cluster keeps its data", () =>
  visit(browser, link, async (page) => {
    await propose("mine");
    await page.getByRole("link", { name: "Stories" }).click();
    await page.getByRole("link", { name: "A lost leader" }).waitFor();
    await checkPage(page);
    await page.getByRole("link", { name: "A lost leader" }).click();
    await shows(card(page, "Events"), "committed the value");
    assert(existsSync(join(data, "playground-story")));
    const ended = page.waitForResponse("**/api/story");
    await page.getByRole("link", { name: "Store" }).click();
    await ended;
    assert(!existsSync(join(data, "playground-story")));
    assert.equal(await sandbox.run(["get", "playground/value"]), "mine\n");
  }));

test("a trace of the simulator steps forwards and backwards", async () => {
  const file = join(sandbox.directory, "run.trace");
  await sandbox.run(
    ["--seed=70", "--seconds-min=5", "--operations-min=20", "--trace", file],
    "quorate-simulate",
  );
  const lines = readFileSync(file, "utf8").trimEnd().split("\n").slice(1);
  const elected = lines.findIndex((line) => line.includes(" is Leader of "));
  const name = lines[elected]?.split(" ")[1] ?? "";
  await visit(browser, `${new URL(link).origin}/#/trace`, async (page) => {
    await shows(page.locator("h1"), "Sample trace");
    await page.getByLabel("Stop at").selectOption("Roles and faults");
    const leading = page.getByRole("button", { name: /leader$/ });
    for (let step = 0; step < 40 && (await leading.count()) === 0; step++) {
      await button(page, "Forward").click();
    }
    await leading.click();
    await shows(page.locator(".state"), /^RoleleaderTerm\d+Last entry\d+Committed\d+$/);
    await page.getByLabel("Trace file").setInputFiles(join(data, "cluster.json"));
    await shows(page.getByRole("alert"), "not a trace");
    await page.getByLabel("Trace file").setInputFiles(file);
    await shows(page.locator("h1"), "Trace of seed 70");
    await page.getByRole("slider").fill(String(elected - 1));
    const before = await card(page, "Logs").innerText();
    await tabTo(button(page, "Forward"));
    await page.keyboard.press("Enter");
    await shows(log(page, name), "leader");
    await page.getByLabel("Stop at").selectOption("Every line");
    await button(page, "Back").click();
    await shows(log(page, name), "candidate");
    assert.equal(await card(page, "Logs").innerText(), before);

    await page
      .getByRole("slider")
      .fill(String(lines.findIndex((line) => / -> .* Vote last/.test(line))));
    await page.locator(".standing .vote-request").waitFor();
    await page.getByRole("slider").press("End");
    const last = Math.max(
      ...lines.map((line) => Number(/has terms .* up to (\d+)/.exec(line)?.[1] ?? 0)),
    );
    await card(page, "Logs")
      .getByRole("columnheader", { name: String(last), exact: true })
      .waitFor();
    await checkPage(page);
  });
});

test("with users on, the token does not permit writes", async () => {
  await propose("permitted");
  for (const line of ["user add root:top", "user grant-role root root", "auth enable"]) {
    await sandbox.run(line.split(" "));
  }
  await assert.rejects(propose("forbidden"), /refused the value/);
  assert.equal(await sandbox.run(["--user=root:top", "get", "playground/value"]), "permitted\n");
});
