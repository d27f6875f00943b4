// Requests to the member. The token of a login lasts as long as the browser's tab.

const TOKEN = "quorate-console-token";

export interface Session {
  needs_login: boolean;
  has_json_api: boolean;
}

export function headers(): Record<string, string> {
  const token = sessionStorage.getItem(TOKEN);
  return { "Quorate-Console": "1", ...(token === null ? {} : { Authorization: token }) };
}

async function answerOf<T>(request: Promise<Response>): Promise<T> {
  const response = await request.catch(() => {
    throw new Error("the member did not answer");
  });
  const body = await response.json().catch(() => ({}));
  if (response.ok) return body;
  throw new Error(String(body.message ?? response.statusText).replace("etcdserver: ", ""));
}

/** Calls a method of etcd's JSON API. */
export function call<T>(path: string, request: object): Promise<T> {
  const body = JSON.stringify(request);
  return answerOf(fetch(`/v3/${path}`, { method: "POST", headers: headers(), body }));
}

export function readSession(): Promise<Session> {
  return answerOf(fetch("/console/api/session", { headers: headers() }));
}

export async function logIn(name: string, password: string): Promise<void> {
  logOut();
  const { token } = await call<{ token: string }>("auth/authenticate", { name, password });
  sessionStorage.setItem(TOKEN, token);
}

export function logOut(): void {
  sessionStorage.removeItem(TOKEN);
}

export function isLoggedIn(): boolean {
  return sessionStorage.getItem(TOKEN) !== null;
}
