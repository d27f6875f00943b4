// A page of another site tries every HTTP port, in a browser. All its names lead to loopback.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { launch } from "./browser";
import { type SqlNode, sqlNodes } from "./database";
import { base64, call, freePorts, PATIENCE_MS, Sandbox, type Server } from "./programs";

const KEY = { key: base64("a") };
const sandbox = new Sandbox();
const site = createServer((_, response) => response.setHeader("Content-Type", "text/html").end());
let browser: Browser;
let page: Page;
let store: Server;
let consul: string;
let listed: string;
/** Another site, and another port of our host. */
let foreign: string[];
/** A page of each port. */
let pages: string[];

before(async () => {
  await once(site.listen(0, "127.0.0.1"), "listening");
  const { port } = site.address() as AddressInfo;
  listed = `http://listed.example:${port}`;
  foreign = [`http://foreign.example:${port}`, `http://127.0.0.1:${port}`];
  const [consulPort, metricsPort] = await freePorts(2);
  consul = `http://127.0.0.1:${consulPort}`;
  const metrics = `http://127.0.0.1:${metricsPort}`;
  [store] = (await sandbox.servers(1, [
    `--consul-http-addr=127.0.0.1:${consulPort}`,
    `--listen-metrics-urls=${metrics}`,
    `--cors=${listed}`,
  ])) as [Server];
  const [node] = (await sqlNodes(sandbox, ["a"])) as [SqlNode];
  const playground = new URL(await sandbox.dev()).origin;
  pages = [
    `${store.url}/console`,
    `${consul}/ui/`,
    `${metrics}/health`,
    `${node.url}/console`,
    `${playground}/`,
  ];
  await call(store.url, "kv/put", { ...KEY, value: base64("secret") });
  browser = await launch();
  page = await browser.newPage();
  page.setDefaultTimeout(PATIENCE_MS);
});
after(() => Promise.all([browser?.close(), sandbox.close(), site.close()]));

/** The status that the browser gets for this URL, even if it hides the answer from the page. */
async function statusOf(url: string, action: () => Promise<unknown>): Promise<number> {
  const answered = page.waitForResponse((response) => response.url().startsWith(url));
  return (await Promise.all([answered, action()]))[0].status();
}

/** Submits a form, which for GET is the same as following a link. */
async function submit(from: string, action: string, method: string): Promise<number> {
  await page.goto(from);
  await page.setContent(`<form action="${action}" method="${method}"><button>Go</button></form>`);
  const status = await statusOf(action, () => page.getByRole("button").click());
  await page.waitForURL((url) => url.href.startsWith(action));
  return status;
}

function readKey(): Promise<string> {
  const read = ([url, body]: string[]) =>
    fetch(`${url}/v3/kv/range`, { method: "POST", body: `${body}` }).then(
      (response) => response.text(),
      () => "refused",
    );
  return page.evaluate(read, [store.url, JSON.stringify(KEY)]);
}

function opensWatch(): Promise<boolean> {
  const open = (url: string) =>
    new Promise<boolean>((done) => {
      const socket = new WebSocket(url);
      socket.onopen = () => done(true);
      socket.onerror = () => done(false);
    });
  return page.evaluate(open, `${store.url.replace("http", "ws")}/v3/watch`);
}

test("a foreign page can neither read nor delete a key", async () => {
  for (const origin of foreign) {
    await page.goto(origin);
    assert.equal(await readKey(), "refused");
    assert.equal(await opensWatch(), false);
    await page.evaluate(
      ([url, body]) =>
        fetch(`${url}`, { method: "POST", mode: "no-cors", body: `${body}` }).then(
          Boolean,
          Boolean,
        ),
      [`${store.url}/v3/kv/deleterange`, JSON.stringify(KEY)],
    );
    assert.equal((await call(store.url, "kv/range", KEY)).count, "1");
  }
});

test("a foreign page can link to each port's pages, and nothing else", async () => {
  const [origin] = foreign as [string];
  for (const url of pages) {
    assert.equal(await submit(origin, url, "post"), 403, url);
    assert.equal(await submit(origin, url, "get"), 200, url);
  }
  assert.equal(await submit(origin, `${consul}/v1/status/leader`, "get"), 403);
});

test("a name that a site points at loopback opens no port", async () => {
  for (const url of pages) {
    const response = await page.goto(url.replace("127.0.0.1", "foreign.example"));
    assert.equal(response?.status(), 421, url);
    const disguised = () =>
      fetch("", { headers: { "User-Agent": "curl" } }).then((it) => it.status);
    assert.equal(await page.evaluate(disguised), 421, url);
  }
});

test("a listed site reads and watches", async () => {
  await page.goto(listed);
  assert.match(await readKey(), new RegExp(base64("secret")));
  assert.equal(await opensWatch(), true);
});
