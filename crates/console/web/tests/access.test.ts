// The console with TLS and users, and with the flags that turn it off.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { button, card, checkPage, launch, shows, tabTo, visit } from "./browser";
import { Sandbox, type Server } from "./programs";

const REFUSED = /status of 40[013]/;
const sandbox = new Sandbox();
let browser: Browser;
let server: Server;

before(async () => {
  const started = sandbox.servers(1, ["--auto-tls", "--bcrypt-cost=4"], "https");
  [browser, [server]] = await Promise.all([launch(), started as Promise<[Server]>]);
  const commands = [
    "put secret/plan attack-at-dawn",
    "put public/news calm",
    "user add root:top",
    "user grant-role root root",
    "user add reader:word",
    "role add reading",
    "role grant-permission reading read public/ --prefix",
    "user grant-role reader reading",
    "auth enable",
  ];
  for (const command of commands) await server.run(...command.split(" "));
});
after(() => Promise.all([browser?.close(), sandbox.close()]));

async function logIn(page: Page, user: string, password: string) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

/** The status of the stream and its first line, as the page's user receives them. */
function firstLine(page: Page): Promise<[number, string]> {
  return page.evaluate(async () => {
    const headers = {
      "Quorate-Console": "1",
      Authorization: sessionStorage.getItem("quorate-console-token") ?? "",
    };
    const response = await fetch("/console/api/stream", { headers });
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
    let text = "";
    for (let part = await reader?.read(); part?.value; part = await reader?.read()) {
      text += part.value;
      if (text.includes("\n")) break;
    }
    await reader?.cancel();
    return [response.status, text];
  });
}

test("root logs in with the keyboard, sees everything, and logs out", () =>
  visit(browser, `${server.url}/console`, async (page) => {
    await tabTo(page.getByLabel("User"));
    await checkPage(page);
    await logIn(page, "root", "top");
    await shows(card(page, "Slowest requests"), /./);
    assert.match((await firstLine(page))[1], /"slowest":\[\{/);
    await page.getByRole("link", { name: "Keys" }).click();
    await page.getByRole("link", { name: "secret/plan" }).click();
    await shows(card(page, "History"), "attack-at-dawn");
    await button(page, "Log out").click();
    await button(page, "Log in").waitFor();
  }));

test("without a user, nothing is shown", () => {
  const look = async (page: Page) => {
    await logIn(page, "root", "wrong");
    await shows(page.getByRole("alert"), "authentication failed");
    const [status, text] = await firstLine(page);
    assert.equal(status, 401);
    assert.deepEqual(Object.keys(JSON.parse(text)), ["message"]);
    assert.equal(await page.evaluate(async () => (await fetch("/console/api/stream")).status), 401);
  };
  return visit(browser, `${server.url}/console`, look, REFUSED);
});

test("a user sees and changes only what the roles permit, until the user is deleted", () => {
  const look = async (page: Page) => {
    await logIn(page, "reader", "word");
    await shows(card(page, "Slowest requests"), "Only the role root");
    assert.equal(JSON.parse((await firstLine(page))[1]).details, null);
    await page.goto(`${server.url}/console#/keys/secret%2Fplan`);
    await shows(card(page, "Value"), "permission denied");
    await shows(card(page, "Browse"), "permission denied");
    await page.getByLabel("Prefix").fill("public/");
    await button(page, "Search").click();
    await page.getByRole("link", { name: "public/news" }).click();
    await page.getByRole("textbox", { name: "Content" }).fill("storm");
    await button(page, "Save").click();
    await shows(card(page, "Value"), "permission denied");
    assert.equal(await server.run("--user=root:top", "get", "public/news"), "calm\n");
    await server.run("--user=root:top", "user", "delete", "reader");
    await button(page, "Log in").waitFor();
  };
  return visit(browser, `${server.url}/console`, look, REFUSED);
});

test("flags turn off the console, or its keys", async () => {
  const [without] = await sandbox.servers(1, ["--enable-console=false"]);
  for (const path of ["/console", "/console/console.js", "/console/api/stream"]) {
    assert.equal((await fetch(without?.url + path)).status, 404, path);
  }
  const [keyless] = await sandbox.servers(1, ["--enable-grpc-gateway=false"]);
  await visit(browser, `${keyless?.url}/console#/keys`, (page) =>
    shows(page.getByRole("alert"), "Keys need the JSON API"),
  );
});
