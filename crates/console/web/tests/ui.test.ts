// The page on Consul's port, in a browser.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { act, button, card, checkPage, launch, open, shows, submit, tabTo, visit } from "./browser";
import { freePorts, Sandbox } from "./programs";

const MARKUP = "<img src=x onerror=alert(1)>";
/** Consul's locks have these flags, which a number cannot hold. */
const LOCK_FLAGS = "3304740253564472344";
const MISSING = /status of 404/;
const sandbox = new Sandbox();
let browser: Browser;
let origin: string;

before(async () => {
  const address = `127.0.0.1:${await freePorts(1)}`;
  origin = `http://${address}`;
  [browser] = await Promise.all([launch(), sandbox.servers(1, [`--consul-http-addr=${address}`])]);
});
after(() => Promise.all([browser?.close(), sandbox.close()]));

async function put(path: string, body: object | string) {
  const text = typeof body === "string" ? body : JSON.stringify(body);
  const response = await fetch(`${origin}/v1/${path}`, { method: "PUT", body: text });
  assert(response.ok, await response.clone().text());
  return response.json();
}

async function read(path: string): Promise<string> {
  return (await fetch(`${origin}/v1/${path}`)).text();
}

function register(ID: string, Status?: string) {
  const Service = { ID, Service: "web", Port: 8080, Tags: ["blue"], Meta: { team: MARKUP } };
  const Check = Status && { CheckID: ID, Name: "http", ServiceID: ID, Status, Output: MARKUP };
  return put("catalog/register", { Node: "n", Address: "127.0.0.1", Service, Check });
}

test("services and nodes follow the catalog, also from a link of Consul's", async () => {
  await register("web-1");
  await visit(browser, `${origin}/ui/dc1/services`, async (page) => {
    await shows(page.getByRole("row"), /^webpassingblue1100$/);
    await register("web-2", "critical");
    await shows(page.getByRole("row"), /^webcriticalblue2101$/);
    await checkPage(page);
    await tabTo(page.getByRole("link", { name: "web" }));
    await page.keyboard.press("Enter");
    await shows(card(page, "web-2 on n").getByRole("row"), `httpcriticalweb-2${MARKUP}`);
    await page.reload();
    await shows(card(page, "web-1 on n"), `team=${MARKUP}`);
    await checkPage(page);
    await open(page, "Nodes");
    await shows(page.getByRole("row"), /^ncritical127.0.0.1web$/);
    await page.getByRole("link", { name: "n", exact: true }).click();
    await shows(card(page, "Checks"), "httpcritical");
    await register("web-2", "warning");
    await shows(card(page, "Checks"), "httpwarning");
    await checkPage(page);
  });
});

test("an edit keeps the flags and the lock, and does not overwrite another change", async () => {
  await register("web-1");
  const session = { Node: "n", Name: "holder", TTL: "600s", Checks: [], NodeChecks: [] };
  const { ID } = await put("session/create", session);
  await put(`kv/app/größe?acquire=${ID}&flags=${LOCK_FLAGS}`, "one");
  await visit(browser, `${origin}/ui`, async (page) => {
    await open(page, "Keys");
    await page.getByRole("link", { name: "app/" }).click();
    await page.getByRole("link", { name: "größe" }).click();
    await shows(card(page, "Value"), "holder");
    await page.getByLabel("Content").fill("mine");
    await put(`kv/app/größe?flags=${LOCK_FLAGS}`, "theirs");
    await shows(card(page, "Value"), "6 B");
    await button(page, "Save").click();
    await shows(page.getByRole("alert"), "another client changed this key");
    assert.equal(await read("kv/app/größe?raw"), "theirs");
    await checkPage(page);
    await button(page, "Overwrite their change").click();
    await shows(page.getByRole("status"), "Saved");
    assert.match(await read("kv/app/größe"), RegExp(`${LOCK_FLAGS}.*"${btoa("mine")}".*${ID}`));
    await page.getByRole("link", { name: ID }).click();
    await shows(page.getByRole("row"), `${ID}nholder600srelease15.0 s`);
    await checkPage(page);
  });
});

test("a key is created and deleted under its exact name", async () => {
  const name = "odd/../a b?#%";
  const use = async (page: Page) => {
    await page.getByLabel("Key name").fill(name);
    await page.keyboard.press("Enter");
    await page.getByLabel("Content").fill(MARKUP);
    await button(page, "Save").click();
    await shows(card(page, "Value"), "Index");
    assert.deepEqual(JSON.parse(await read("kv/odd?keys")), [name]);
    await act(page, "Delete");
    await shows(card(page, "Value"), "This key does not exist");
  };
  await visit(browser, `${origin}/ui/#/keys`, use, MISSING);
});

test("intentions are created, changed and deleted, and the table agrees with the server", async () => {
  const old = { SourceName: "shop", DestinationName: "*", Action: "allow", Meta: { by: "tool" } };
  const created = await fetch(`${origin}/v1/connect/intentions`, {
    method: "POST",
    body: JSON.stringify(old),
  });
  const { ID } = await created.json();
  const destination = "#d&b";
  await visit(browser, `${origin}/ui/dc1/intentions`, async (page) => {
    const decides = async (verdict: string) => {
      await button(page, `${verdict} shop → ${destination}`).waitFor();
      const query = new URLSearchParams({ source: "shop", destination });
      const { Allowed } = JSON.parse(await read(`connect/intentions/check?${query}`));
      assert.equal(Allowed, verdict === "allow");
    };
    await shows(card(page, "Who may call whom"), "Without an intention: allow");
    const fields = { Source: "*", Destination: destination, Action: "deny", Description: MARKUP };
    await act(page, "New intention", fields);
    await decides("deny");
    await shows(card(page, "All intentions"), MARKUP);
    await shows(await submit(page, "New intention", fields), "exists");
    await button(page, "Cancel").click();
    await act(page, `deny shop → ${destination}`, { Action: "allow" });
    await decides("allow");
    await checkPage(page);
    await act(page, `Delete shop → ${destination}`);
    await decides("deny");
    await act(page, "Edit shop → *", { Action: "deny" });
    const { Action, Meta } = JSON.parse(await read(`connect/intentions/${ID}`));
    assert.deepEqual({ Action, Meta }, { Action: "deny", Meta: old.Meta });
  });
});

test("a slash in a name does not lead to another intention", async () => {
  const Sources = ["web", "default/web"].map((Name) => ({ Name, Action: "deny" }));
  await put("config", { Kind: "service-intentions", Name: "vault", Sources });
  await visit(browser, `${origin}/ui/dc1/intentions`, async (page) => {
    await act(page, "Delete default/web → vault");
    const entry = JSON.parse(await read("config/service-intentions/vault"));
    assert.deepEqual([entry.Sources.length, entry.Sources[0].Name], [1, "web"]);
    const fields = { Source: "default/web", Destination: "vault" };
    await shows(await submit(page, "New intention", fields), "Leave out the namespace");
  });
});

test("a sidecar appears in the row of its service", async () => {
  const node = { Node: "meshed", Address: "127.0.0.1" };
  const Upstreams = [{ DestinationName: "db", LocalBindPort: 5432 }];
  const sidecar = {
    Service: "shop-sidecar-proxy",
    Kind: "connect-proxy",
    Port: 21000,
    Proxy: { DestinationServiceName: "shop", Upstreams },
  };
  const Check = { Name: "listens", ServiceID: sidecar.Service, Status: "critical" };
  await put("catalog/register", { ...node, Service: { Service: "shop" } });
  await put("catalog/register", { ...node, Service: sidecar, Check });
  await visit(browser, `${origin}/ui`, async (page) => {
    await shows(page.getByRole("row").nth(1), /^shoppassing1 sidecarcritical/);
    assert.equal(await page.getByRole("link", { name: sidecar.Service }).count(), 0);
    await checkPage(page);
    await page.getByRole("link", { name: "1 sidecar" }).click();
    await shows(
      card(page, "shop-sidecar-proxy on meshed"),
      "Proxy forshopUpstreamsdb on port 5432",
    );
  });
});
