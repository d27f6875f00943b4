// Keeps the recent pictures of a live cluster, so that the user can go back to them.

import { useRef, useState } from "preact/hooks";
import { clock } from "../shared/format";

/** Two minutes of the store, or six of the database. */
const SCENES_MAX = 1200;

/** Returns the scene to draw, and the slider that chooses it. */
export function useRewind<T extends { now_ms: number }>(latest: T | null | undefined) {
  const recent = useRef<T[]>([]).current;
  // A copy, so that new scenes do not move the slider under the user's hand.
  const [past, setPast] = useState<{ scenes: T[]; at: number }>();
  if (latest && latest !== recent.at(-1) && recent.push(latest) > SCENES_MAX) recent.shift();
  const scenes = past?.scenes ?? recent;
  const scene = past ? scenes[past.at] : latest;
  const last = scenes.length - 1;
  const slider = scene && (
    <span class="row rewind">
      <label class="row">
        Rewind
        <input
          type="range"
          max={last}
          value={past?.at ?? last}
          aria-valuetext={past ? clock(scene.now_ms) : "now"}
          onInput={(event) =>
            setPast({ scenes: [...scenes], at: event.currentTarget.valueAsNumber })
          }
        />
      </label>
      <time class={past ? "badge warning" : "badge"}>{clock(scene.now_ms)}</time>
      <button type="button" disabled={!past} onClick={() => setPast(undefined)}>
        Back to now
      </button>
    </span>
  );
  return { scene, isPast: past !== undefined, slider };
}
