// A cluster of `quorate sql` in a sandbox.

import type { ChildProcess } from "node:child_process";
import { join } from "node:path";
import type { Page } from "playwright-core";
import { card, shows } from "./browser";
import { freePorts, type Sandbox } from "./programs";

export interface SqlNode {
  /** The origin of its HTTP port. */
  url: string;
  peer: string;
  child: ChildProcess;
  start: () => Promise<{ child: ChildProcess }>;
  /** Runs each text as postgres, in one session. */
  sql: (...texts: string[]) => Promise<string>;
}

/** Starts one node in each of the zones. They join the cluster of `member`, or else found one. */
export async function sqlNodes(
  sandbox: Sandbox,
  zones: string[],
  member?: SqlNode,
): Promise<SqlNode[]> {
  const addresses = (await freePorts(3 * zones.length)).map((port) => `127.0.0.1:${port}`);
  const peers = addresses.splice(0, zones.length);
  const started = peers.map(async (peer, at) => {
    const [sql, http] = addresses.splice(0, 2);
    const words = [
      "sql",
      "start",
      `--data-dir=${join(sandbox.directory, peer.replace(":", "-"))}`,
      `--sql-address=${sql}`,
      `--peer-address=${peer}`,
      `--http-address=${http}`,
      `--join=${member?.peer ?? peers}`,
      `--zone=${zones[at]}`,
      "--disk-reserve=0",
    ];
    const start = () => sandbox.start(words, `${http}`);
    const shell = ["sql", "shell", "--csv", `postgres://postgres@${sql}`];
    const run = (...texts: string[]) =>
      sandbox.run([...shell, ...texts.flatMap((it) => ["-c", it])]);
    return { url: `http://${http}`, peer, child: (await start()).child, start, sql: run };
  });
  const nodes = await Promise.all(started);
  if (!member) await sandbox.run(["sql", "init", `--peer-address=${peers[0]}`]);
  return nodes;
}

/** Runs a text on the query page. */
export async function run(page: Page, text: string, expected?: string | RegExp) {
  await page.getByLabel("SQL").press("ControlOrMeta+a");
  await page.keyboard.insertText(text);
  await page.keyboard.press("Control+Enter");
  if (expected) await shows(card(page, "Results"), expected);
}
