// The playground's stories of the database. Each check reads what the nodes have reported.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { card, checkPage, launch, open, shows, visit } from "./browser";
import { photograph } from "./photograph";
import { Sandbox } from "./programs";

const sandbox = new Sandbox();
let browser: Browser;
let link: string;

before(async () => {
  [browser, link] = await Promise.all([launch(), sandbox.dev()]);
});
after(() => Promise.all([browser?.close(), sandbox.close()]));

const answers = (page: Page) => card(page, "What the nodes answered").getByRole("list");
const orders = (page: Page, nodes: string) =>
  page
    .getByRole("row", { name: new RegExp(`^n[${nodes}]`) })
    .getByRole("img", { name: /orders/ })
    .count();

/** `next` runs one step. */
function story(title: string, follow: (page: Page, next: () => Promise<void>) => Promise<void>) {
  test(`the story "${title}" shows what happened`, () =>
    visit(browser, link, async (page) => {
      await open(page, "Stories");
      await page.getByRole("link", { name: title }).waitFor();
      await photograph(page, "stories");
      await page.getByRole("link", { name: title }).click();
      let done = 0;
      await follow(page, async () => {
        await page.locator(".primary").click();
        await page.locator(".done").nth(done++).or(page.getByRole("alert")).waitFor();
        await photograph(page, `${page.url().split("/").at(-1)}-${done}`);
        assert.deepEqual(await page.getByRole("alert").allTextContents(), []);
      });
      await page.locator(".lesson").waitFor();
      await checkPage(page);
      await Promise.all([page.waitForResponse("**/api/story"), open(page, "Store")]);
      assert(!existsSync(join(sandbox.directory, "quorate/dev/playground-story")));
    }));
}

story("A range splits and moves", async (page, next) => {
  await next();
  await shows(card(page, "Events"), "a split created range");
  assert((await orders(page, "1")) >= 4);
  await next();
  await shows(card(page, "Events"), /replica (on|from n1 to) n4/);
  assert((await orders(page, "4")) > 0);
  await next();
  await shows(answers(page), /^n4: SELECT count.* → 1000/);
});

story("A coordinator dies", async (page, next) => {
  await next();
  await shows(answers(page), "→ 100, 0");
  for (const moment of ["after the decision", "before it"]) {
    await next();
    const text = await answers(page).innerText();
    const latest = text.slice(0, text.indexOf("BEGIN"));
    assert.match(latest, /→ 70, 30\n.*COMMIT → the connection is lost/);
    assert.match(latest, /quorate_sql_recoveries_total → [1-9]/, moment);
  }
});

story("A zone fails", async (page, next) => {
  await next();
  await shows(card(page, "Ranges"), "under-replicated");
  await shows(answers(page), "→ 1001");
  assert((await orders(page, "36")) >= 4);
  await next();
  assert.equal(await orders(page, "36"), 0);
  await next();
  assert((await orders(page, "36")) >= 4);
  await shows(answers(page), /^n3: SELECT count.* → 1001/);
});
