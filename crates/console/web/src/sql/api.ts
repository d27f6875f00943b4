// Requests to the node. The token of a login lasts as long as the browser's tab.

const TOKEN = "quorate-sql-token";

/** The node may or may not have served the request. */
export class NoAnswer extends Error {}

export function isLoggedIn(): boolean {
  return sessionStorage.getItem(TOKEN) !== null;
}

export function headers(): Record<string, string> {
  return { "Quorate-Console": "1", Authorization: sessionStorage.getItem(TOKEN) ?? "" };
}

/** Throws the node's refusal. */
export async function call<T>(
  path: string,
  request: object = {},
  signal?: AbortSignal,
): Promise<T> {
  const lost = () => {
    throw new NoAnswer("the node did not answer");
  };
  const post = { method: "POST", headers: headers(), body: JSON.stringify(request), signal };
  const response = await fetch(`/console/api/${path}`, post).catch(lost);
  const answer = await response.json().catch(lost);
  if (!response.ok) throw new Error(answer.message ?? response.statusText);
  return answer;
}

export async function logIn(user: string, password: string): Promise<void> {
  const { token } = await call<{ token: string }>("login", { user, password });
  sessionStorage.setItem(TOKEN, token);
}

export function logOut(): void {
  // If the node does not answer, the forgotten token expires there.
  call("logout").catch(() => {});
  sessionStorage.removeItem(TOKEN);
}
