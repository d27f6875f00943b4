// Follows a response with one JSON object on each line, and reconnects when it ends.

import { useEffect, useRef, useState } from "preact/hooks";

export const RETRY_MS = 1000;
/** A frozen server keeps its connection open, so silence counts as a lost connection. */
const SILENCE_MS_MAX = 5000;

export type Connection = "connecting" | "live" | "lost" | "full" | "refused";

/**
 * `headers` must keep its identity between renders. With a body, the request is a POST. A hidden
 * page closes its stream.
 */
export function useStream<T>(
  url: string,
  headers: Record<string, string>,
  receive: (line: T) => void,
  body?: string,
): Connection {
  const [connection, setConnection] = useState<Connection>("connecting");
  const isVisible = useIsVisible();
  const receiver = useRef(receive);
  receiver.current = receive;
  useEffect(() => {
    if (!isVisible) return;
    const ended = new AbortController();
    let retry: number | undefined;
    const connect = async () => {
      const request = { headers, body, method: body === undefined ? "GET" : "POST" };
      const end = await read<T>(url, request, ended.signal, (line) => {
        setConnection("live");
        receiver.current(line);
      });
      if (ended.signal.aborted) return;
      setConnection(end);
      if (end !== "refused") retry = window.setTimeout(connect, RETRY_MS);
    };
    void connect();
    return () => {
      ended.abort();
      clearTimeout(retry);
    };
  }, [url, headers, body, isVisible]);
  return connection;
}

/** Returns why the stream ended. */
export async function read<T>(
  url: string,
  request: RequestInit,
  ended: AbortSignal,
  receive: (line: T) => void,
): Promise<Connection> {
  const silent = new AbortController();
  const watch = () => window.setTimeout(() => silent.abort(), SILENCE_MS_MAX);
  let watchdog = watch();
  try {
    const response = await fetch(url, {
      ...request,
      signal: AbortSignal.any([ended, silent.signal]),
    });
    if (response.status === 401) return "refused";
    if (response.status === 429) return "full";
    if (!response.ok || !response.body) return "lost";
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    for (let part = await reader.read(); !part.done; part = await reader.read()) {
      clearTimeout(watchdog);
      watchdog = watch();
      const lines = (rest + part.value).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) receive(JSON.parse(line));
    }
    return "lost";
  } catch {
    return "lost";
  } finally {
    clearTimeout(watchdog);
  }
}

function useIsVisible(): boolean {
  const [isVisible, setIsVisible] = useState(!document.hidden);
  useEffect(() => {
    const update = () => setIsVisible(!document.hidden);
    document.addEventListener("visibilitychange", update);
    return () => document.removeEventListener("visibilitychange", update);
  }, []);
  return isVisible;
}
