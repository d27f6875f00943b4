// Drives headless Chromium, and makes the checks that every page must pass.

import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { basename, delimiter, join } from "node:path";
import axe from "axe-core";
import { type Browser, chromium, type Locator, type Page } from "playwright-core";
import { photograph } from "./photograph";
import { PATIENCE_MS } from "./programs";

export const WIDE = { width: 1280, height: 860 };
export const PHONE = { width: 360, height: 740 };
const TAB_PRESSES_MAX = 60;

/**
 * Starts the browser in `CHROMIUM`, or the first one on the path. Names below `example` lead to
 * loopback.
 */
export function launch(): Promise<Browser> {
  const folders = (process.env.PATH ?? "").split(delimiter);
  const names = ["chromium", "chromium-browser", "google-chrome"];
  const found = names
    .flatMap((name) => folders.map((folder) => join(folder, name)))
    .find(existsSync);
  const executablePath = process.env.CHROMIUM ?? found;
  assert(executablePath, "install Chromium, or set CHROMIUM to its path");
  const args = [
    "--disable-gpu",
    "--disable-quic",
    "--host-resolver-rules=MAP *.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
  ];
  return chromium.launch({ executablePath, args });
}

/**
 * Opens a page for the time of `use`. Fails on errors in the browser's console, except expected ones,
 * and on any request to another origin.
 */
export async function visit(
  browser: Browser,
  url: string,
  use: (page: Page) => Promise<void>,
  expected?: RegExp,
) {
  const context = await browser.newContext({ viewport: WIDE, ignoreHTTPSErrors: true });
  context.setDefaultTimeout(PATIENCE_MS);
  if (process.env.QUORATE_FRESH_PAGES) {
    await context.route(/\.(js|css)$/, (route) => {
      const name = basename(route.request().url());
      return route.fulfill({
        path: `../../${name.startsWith("sql") ? "sql-console" : "console"}/dist/${name}`,
      });
    });
  }
  const page = await context.newPage();
  const problems: string[] = [];
  page.on("pageerror", (error) => problems.push(error.message));
  page.on("console", (message) => {
    const isProblem = ["error", "warning"].includes(message.type());
    if (isProblem && !expected?.test(message.text())) problems.push(message.text());
  });
  page.on("request", (request) => {
    if (new URL(request.url()).origin !== new URL(url).origin)
      problems.push(`request to ${request.url()}`);
  });
  try {
    await page.goto(url);
    await use(page);
  } catch (error) {
    console.error(problems, await page.locator("body").innerText());
    throw error;
  } finally {
    await context.close();
  }
  assert.deepEqual(problems, []);
}

/** Checks accessibility on a wide screen in light, and on a phone in dark. Nothing may stick out. */
export async function checkPage(page: Page): Promise<void> {
  await page.evaluate(`if (!window.axe) { ${axe.source} }`);
  for (const [viewport, colorScheme] of [
    [PHONE, "dark"],
    [WIDE, "light"],
  ] as const) {
    await page.setViewportSize(viewport);
    await page.emulateMedia({ colorScheme });
    const { violations } = await page.evaluate<axe.AxeResults>(
      "axe.run({ preload: false, resultTypes: ['violations'] })",
    );
    const found = violations.flatMap(({ id, nodes }) =>
      nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`),
    );
    assert.deepEqual(found, []);
    const width = await page.evaluate(() => document.documentElement.scrollWidth);
    assert(width <= viewport.width, `the page is ${width} pixels wide`);
    const hidden = await page
      .locator("table:not(.logs) :is(button, .number)")
      .evaluateAll(
        (all) => all.filter((it) => it.getBoundingClientRect().right > innerWidth).length,
      );
    assert.equal(hidden, 0, "a table is cut off");
  }
  await photograph(page, `${Date.now()}-${new URL(page.url()).hash.split("/")[1] ?? "home"}`);
}

/** Presses Tab until the element has the focus. */
export async function tabTo(target: Locator): Promise<void> {
  await target.waitFor();
  for (let presses = 0; presses < TAB_PRESSES_MAX; presses++) {
    await target.page().keyboard.press("Tab");
    if (await target.evaluate((element) => element.matches(":focus-visible"))) return;
  }
  assert.fail(`the keyboard does not reach ${target}`);
}

export function card(page: Page, name: string): Locator {
  return page.getByRole("region", { name, exact: true });
}

export function button(page: Page, name: string): Locator {
  return page.getByRole("button", { name, exact: true });
}

/** Presses a button, fills the fields of its dialog, and confirms. */
export async function submit(page: Page, name: string, fields: Record<string, string> = {}) {
  await button(page, name).click();
  const dialog = page.getByRole("dialog");
  for (const [label, value] of Object.entries(fields)) {
    const list = dialog.getByRole("combobox", { name: label });
    if (await list.count()) await list.selectOption(value);
    else await dialog.getByLabel(label, { exact: true }).fill(value);
  }
  await dialog.locator("[type=submit]").click();
  return dialog;
}

/** As `submit`, and waits until the action has succeeded. */
export async function act(page: Page, name: string, fields: Record<string, string> = {}) {
  const dialog = await submit(page, name, fields);
  const ended = () =>
    !document.querySelector("dialog") || document.querySelector("dialog .problem");
  await page.waitForFunction(ended);
  assert.deepEqual(await dialog.getByRole("alert").allTextContents(), []);
}

/** As `act`, and returns the path of the downloaded file, which lasts as long as the page. */
export async function downloaded(page: Page, name: string): Promise<string> {
  const [download] = await Promise.all([page.waitForEvent("download"), act(page, name)]);
  return download.path();
}

export function open(page: Page, title: string): Promise<void> {
  return page.getByRole("navigation").getByRole("link", { name: title, exact: true }).click();
}

export async function logIn(page: Page, user: string, password: string) {
  await page.getByLabel("User", { exact: true }).fill(user);
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

/** Waits until the element contains the text. */
export function shows(element: Locator, text: string | RegExp): Promise<void> {
  return element.filter({ hasText: text }).first().waitFor();
}

/** Waits until the heading names a leader other than `old`, and returns it. */
export async function leader(page: Page, old = "none"): Promise<string> {
  const name = await page.waitForFunction((old) => {
    const name = /^(m\d) leads/.exec(document.querySelector("h1")?.textContent ?? "")?.[1];
    return name !== old && name;
  }, old);
  return String(await name.jsonValue());
}
