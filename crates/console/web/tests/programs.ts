// Runs the programs under test. `QUORATE_PROGRAMS` names their directory.

import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";

const PROGRAMS = resolve(process.env.QUORATE_PROGRAMS ?? "../../../target/debug");
/** Only a failing test waits this long. */
export const PATIENCE_MS = Number(process.env.QUORATE_PATIENCE_MS ?? 90_000);

/** A directory for data, and the processes that use it. */
export class Sandbox {
  readonly directory = mkdtempSync(join(tmpdir(), "quorate-web-"));
  private readonly children: ChildProcess[] = [];
  private readonly env = { PATH: process.env.PATH, XDG_STATE_HOME: this.directory };

  /** Runs a command to its end. Rejects if it fails. */
  async run(words: string[], program = "quorate"): Promise<string> {
    const options = { env: this.env, timeout: PATIENCE_MS };
    return (await promisify(execFile)(join(PROGRAMS, program), words, options)).stdout;
  }

  /** Starts `quorate`, and waits until it prints this text. */
  start(words: string[], ready: string): Promise<{ child: ChildProcess; output: string }> {
    const child = spawn(join(PROGRAMS, "quorate"), words, { env: this.env });
    this.children.push(child);
    process.once("exit", () => child.kill("SIGKILL"));
    return new Promise((done, fail) => {
      let output = "";
      const timer = setTimeout(() => fail(new Error(`not ready: ${output}`)), PATIENCE_MS).unref();
      const read = (data: Buffer) => {
        output += data;
        if (!output.includes(ready)) return;
        clearTimeout(timer);
        done({ child, output });
      };
      child.stdout.on("data", read);
      child.stderr.on("data", read);
      child.on("error", fail).on("exit", () => fail(new Error(`it ended: ${output}`)));
    });
  }

  /** Starts `quorate dev`, and returns the link that it prints. */
  async dev(): Promise<string> {
    await this.prepare("dev");
    const { output } = await this.start(["dev"], "Press Ctrl-C");
    return /playground +(http\S+)/.exec(output)?.[1] ?? "";
  }

  /** Gives the store of `quorate dev` or `quorate demo` free ports. */
  async prepare(command: "dev" | "demo"): Promise<void> {
    // A new cluster would take etcd's ports, which other programs may need.
    const ports = await freePorts(6);
    const members = [1, 2, 3].map((n) => ({
      name: `m${n}`,
      client_port: ports.pop(),
      peer_port: ports.pop(),
    }));
    const data = join(this.directory, "quorate", command);
    mkdirSync(data, { recursive: true });
    writeFileSync(
      join(data, "cluster.json"),
      JSON.stringify({ format: 1, token: "test", members }),
    );
  }

  /** Starts a cluster of `quorate server`, with members named m1, m2 and so on. */
  async servers(count: number, flags: string[] = [], scheme = "http"): Promise<Server[]> {
    const ports = await freePorts(2 * count);
    const peers = ports.slice(count).map((port) => `http://127.0.0.1:${port}`);
    const started = peers.map(async (peer, at) => {
      const [name, url] = [`m${at + 1}`, `${scheme}://127.0.0.1:${ports[at]}`];
      const data = join(this.directory, String(ports[at]));
      const words = [
        "server",
        `--name=${name}`,
        `--data-dir=${data}`,
        `--listen-client-urls=${url}`,
        `--advertise-client-urls=${url}`,
        `--listen-peer-urls=${peer}`,
        `--initial-advertise-peer-urls=${peer}`,
        `--initial-cluster=${peers.map((peer, at) => `m${at + 1}=${peer}`).join(",")}`,
        ...flags,
      ];
      const start = () => this.start(words, "ready to serve client requests");
      const { child } = await start();
      const client = [
        `--endpoints=${url}`,
        ...(scheme === "https" ? ["--insecure-skip-tls-verify"] : []),
      ];
      return {
        name,
        url,
        data,
        child,
        start,
        run: (...words: string[]) => this.run([...client, ...words]),
      };
    });
    return Promise.all(started);
  }

  async close(): Promise<void> {
    const running = this.children.filter((it) => it.exitCode === null && it.signalCode === null);
    await Promise.all(running.map((child) => child.kill("SIGTERM") && once(child, "exit")));
    rmSync(this.directory, { recursive: true });
  }
}

export interface Server {
  name: string;
  url: string;
  data: string;
  child: ChildProcess;
  start: () => Promise<{ child: ChildProcess }>;
  /** Runs a client command against this member. */
  run: (...words: string[]) => Promise<string>;
}

export async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}

/** Calls etcd's JSON API, as another client. */
export async function call(url: string, path: string, request: object) {
  const response = await fetch(`${url}/v3/${path}`, {
    method: "POST",
    body: JSON.stringify(request),
  });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

export function base64(bytes: string | Uint8Array): string {
  return Buffer.from(bytes).toString("base64");
}
