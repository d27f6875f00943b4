// The console with TLS and users, and with the flags that turn it off.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import {
  act,
  button,
  card,
  checkPage,
  launch,
  logIn,
  open,
  shows,
  submit,
  tabTo,
  visit,
} from "./browser";
import { Sandbox, type Server } from "./programs";

const REFUSED = /status of 40[013]/;
const sandbox = new Sandbox();
let browser: Browser;
let server: Server;
let lease: string;

before(async () => {
  const started = sandbox.servers(1, ["--auto-tls", "--bcrypt-cost=4"], "https");
  [browser, [server]] = await Promise.all([launch(), started as Promise<[Server]>]);
  lease = /[\da-f]{8,}/.exec(await server.run("lease", "grant", "600"))?.[0] ?? "";
  const commands = [
    `put locks/root held --lease=${lease}`,
    "put secret/plan attack-at-dawn",
    "put public/news calm",
    "put public/old/a 1",
    "put shared/yours 1",
    "put shared/yours-not 1",
    "user add root:top",
    "user grant-role root root",
    "user add reader:word",
    "role add reading",
    "role grant-permission reading read public/ --prefix",
    "role grant-permission reading read shared/yours",
    "role grant-permission reading write secret/ --prefix",
    "user grant-role reader reading",
    "auth enable",
  ];
  for (const command of commands) await server.run(...command.split(" "));
});
after(() => Promise.all([browser?.close(), sandbox.close()]));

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
    await page.getByRole("link", { name: "secret/, 1 key" }).click();
    await page.getByRole("link", { name: "plan" }).click();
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
    await page.getByRole("link", { name: "All keys" }).click();
    const listed = page.getByRole("list", { name: "Keys" });
    await shows(listed, /^public\/ 2shared\/ 1$/);
    await page.getByLabel("Name contains").fill("s");
    await button(page, "Search").click();
    await shows(listed, /^public\/newsshared\/yours$/);

    const pages = await page.getByRole("navigation").getByRole("link").allTextContents();
    assert.deepEqual(pages, ["Overview", "Members", "Keys", "Leases"]);
    await open(page, "Members");
    await shows(card(page, "Members"), "Only the role root");
    assert.equal(await page.locator("main button").count(), 0);
    await page.goto(`${server.url}/console#/leases/${lease}`);
    await shows(card(page, "Leases"), "needs permission to read all their keys");
    await shows(await submit(page, `Revoke ${lease}`), "Failed: permission denied");
    await button(page, "Cancel").click();
    await page.goto(`${server.url}/console#/keys//public%2F`);
    const confirmed = { "Type the prefix to confirm": "public/" };
    await shows(await submit(page, "Delete prefix", confirmed), "Failed: permission denied");
    await button(page, "Cancel").click();
    await page.getByRole("link", { name: "news" }).click();
    await page.getByRole("textbox", { name: "Content" }).fill("storm");
    await button(page, "Save").click();
    await shows(card(page, "Value"), "permission denied");
    assert.equal(await server.run("--user=root:top", "get", "public/news"), "calm\n");

    // The edit survives the end of a login.
    const post = (path: string, data: object, headers = {}) =>
      page.request.post(`${server.url}/v3/auth/${path}`, { data, headers });
    const { token } = await (await post("authenticate", { name: "root", password: "top" })).json();
    await post("user/changepw", { name: "reader", password: "other" }, { Authorization: token });
    await logIn(page, "reader", "other");
    assert.equal(await page.getByRole("textbox", { name: "Content" }).inputValue(), "storm");
    await server.run("--user=root:top", "user", "delete", "reader");
    await button(page, "Log in").waitFor();
  };
  return visit(browser, `${server.url}/console`, look, REFUSED);
});

test("root manages users, roles and authentication", () => {
  const look = async (page: Page) => {
    const asNew = (line: string, password = "one") =>
      server.run(`--user=new:${password}`, ...line.split(" "));
    const twice = (password: string) => ({
      "New password": password,
      "Repeat the password": password,
    });
    await logIn(page, "root", "top");
    const mistyped = { Name: "new", ...twice("one"), "New password": "two" };
    await shows(await submit(page, "Add user", mistyped), "the passwords differ");
    await checkPage(page);
    await button(page, "Cancel").click();
    await act(page, "Add user", { Name: "new", ...twice("one") });
    await act(page, "Add role", { Name: "team" });
    await act(page, "Grant permission to team", { Access: "READWRITE", "Key or prefix": "team/" });
    await act(page, "Grant role to new", { Role: "team" });
    await asNew("put team/a 1");
    await assert.rejects(asNew("put team0 1"), /permission denied/);
    await checkPage(page);
    await act(page, "Change password of new", twice("two"));
    await act(page, "Revoke read and write the prefix team/ from team");
    await assert.rejects(asNew("get team/a", "two"), /permission denied/);
    await act(page, "Revoke team from new");
    await shows(card(page, "Users").getByRole("row"), /^newnone/);
    await act(page, "Delete role team");
    await act(page, "Delete user new");
    assert.doesNotMatch(await server.run("--user=root:top", "user", "list"), /new/);
    assert.doesNotMatch(await server.run("--user=root:top", "role", "list"), /team/);
    await act(page, "Turn off");
    await shows(page.locator(".title"), "authentication is off");
    await server.run("get", "team/a");
    await act(page, "Turn on");
    await button(page, "Log in").waitFor();
  };
  return visit(browser, `${server.url}/console#/users`, look, REFUSED);
});

test("flags turn off the console, or its keys", async () => {
  const [without] = await sandbox.servers(1, ["--enable-console=false"]);
  for (const path of ["/", "/console", "/console/console.js", "/console/api/stream"]) {
    assert.equal((await fetch(without?.url + path)).status, 404, path);
  }
  const [keyless] = await sandbox.servers(1, ["--enable-grpc-gateway=false"]);
  await visit(browser, `${keyless?.url}/console#/keys`, (page) =>
    shows(page.getByRole("alert"), "needs the JSON API"),
  );
});
