// Requests to the member. The token of a login lasts as long as the browser's tab.

import type { Bytes } from "./keys/bytes";

const TOKEN = "quorate-console-token";
const USER = "quorate-console-user";

export interface Session {
  needs_login: boolean;
  has_json_api: boolean;
  /** The keys that the user may read; null for all. */
  readable: KeyRange[] | null;
}

/** As in etcd's API, but not in base64. */
export interface KeyRange {
  key: Bytes;
  range_end: Bytes;
}

export function headers(): Record<string, string> {
  const token = sessionStorage.getItem(TOKEN);
  return { "Quorate-Console": "1", ...(token === null ? {} : { Authorization: token }) };
}

/** Gets a path, or posts a request to it. Throws the member's refusal. */
export async function send(
  path: string,
  request?: object,
  signal?: AbortSignal,
): Promise<Response> {
  const post = request && { method: "POST", body: JSON.stringify(request) };
  const response = await fetch(path, { headers: headers(), signal, ...post }).catch(() => {
    throw new Error("the member did not answer");
  });
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  const message = body.message ?? body.error?.message ?? response.statusText;
  throw new Error(String(message).replace("etcdserver: ", ""));
}

/** Calls a method of etcd's JSON API. */
export async function call<T>(path: string, request: object): Promise<T> {
  return (await send(`/v3/${path}`, request)).json();
}

/** Calls a route of the console itself. */
export async function callConsole<T>(path: string, request?: object): Promise<T> {
  return (await send(`/console/api/${path}`, request)).json();
}

/** The console shows IDs in hexadecimal, as the commands do, and the JSON API has them in decimal. */
export function toHex(id: string): string {
  return BigInt.asUintN(64, BigInt(id)).toString(16);
}

export function toDecimal(id: string): string {
  return String(BigInt(`0x${id}`));
}

export async function logIn(name: string, password: string): Promise<void> {
  logOut();
  const { token } = await call<{ token: string }>("auth/authenticate", { name, password });
  sessionStorage.setItem(TOKEN, token);
  sessionStorage.setItem(USER, name);
}

export function logOut(): void {
  sessionStorage.removeItem(TOKEN);
  sessionStorage.removeItem(USER);
}

/** The user who has logged in. */
export function currentUser(): string | null {
  return sessionStorage.getItem(USER);
}
