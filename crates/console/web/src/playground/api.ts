// Requests to `quorate dev`. The token comes from the printed link, and lasts as long as the tab.

import { useRef, useState } from "preact/hooks";
import { useStream } from "../shared/stream";
import type { Moving } from "./network";
import type { DatabaseScene, Scene } from "./scene";

const TOKEN = "quorate-playground-token";
/** Real messages are too fast to see, so each is drawn for at least this long. */
const FLIGHT_MS_MIN = 450;
const MOVING_MAX = 120;

export interface Reply {
  is_done: boolean;
  message: string;
}

export interface Progress {
  id: string;
  is_prepared: boolean;
  steps_done: number;
  is_busy: boolean;
  failure: string | null;
}

interface Line {
  scene: Scene | null;
  database?: DatabaseScene;
  story: Progress | null;
}

/** Moves the token out of the address, so that it stays out of bookmarks and shared screens. */
function takeToken(): boolean {
  const [, token, page = "/"] = /^#token=(\w+)(\/\w+)?$/.exec(location.hash) ?? [];
  if (token) {
    sessionStorage.setItem(TOKEN, token);
    history.replaceState(null, "", `#${page}`);
  }
  return token !== undefined;
}

takeToken();
addEventListener("hashchange", () => takeToken() && location.reload());

export const hasToken = sessionStorage.getItem(TOKEN) !== null;
export const HEADERS = { Authorization: `Bearer ${sessionStorage.getItem(TOKEN)}` };
export const NO_TOKEN =
  "This page needs the link that quorate dev printed. To print it again, run: quorate dev link";

export async function post(path: string, request: object): Promise<Reply> {
  try {
    const body = JSON.stringify(request);
    return await (await fetch(path, { method: "POST", headers: HEADERS, body })).json();
  } catch {
    return { is_done: false, message: "quorate dev did not accept the request" };
  }
}

/** The latest scene of a stream, and the messages that are still on their way. */
export function useScenes(path: string) {
  const [line, setLine] = useState<Line>();
  const [moving, setMoving] = useState<Moving[]>([]);
  const count = useRef(0);
  const connection = useStream<Line>(path, HEADERS, (line) => {
    const now = performance.now();
    const started = (line.scene?.flights ?? []).map((flight) => {
      // Outside stories, a short delay must still look slower than none.
      const ms = Math.max(flight.delay_ms, FLIGHT_MS_MIN) + (line.story ? 0 : flight.delay_ms);
      return { flight, id: count.current++, ms, ends: now + ms };
    });
    setLine(line);
    setMoving((old) => [...old.filter((it) => it.ends > now), ...started].slice(0, MOVING_MAX));
  });
  return { line, moving, connection };
}
