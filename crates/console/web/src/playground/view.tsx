// The pictures of a cluster, for the live playground, stories and traces alike.

import { useState } from "preact/hooks";
import { clock } from "../shared/format";
import { Card, Scroll } from "../shared/layout";
import { Logs } from "./logs";
import { MemberState } from "./member";
import { type Moving, Network, type Standing } from "./network";
import type { Scene } from "./scene";
import { Timeline } from "./timeline";

interface ViewProps {
  scene: Scene;
  moving?: Moving[];
  standing?: Standing;
  windowMs?: number;
  /** Leaves a quarter of the row to a story's text. */
  isNarrow?: boolean;
}

export function ClusterView({ scene, moving, standing, windowMs = 60_000, isNarrow }: ViewProps) {
  const [chosen, choose] = useState<number | null>(null);
  const { members } = scene;
  const member = members[chosen ?? -1];
  return (
    <>
      <Network {...{ members, moving, standing, chosen, choose }} span={isNarrow ? 4 : 5} />
      <div class={`${isNarrow ? "span-5" : "span-7"} stack`}>
        {member && <MemberState member={member} members={members} onClose={() => choose(null)} />}
        <Logs members={members} marked={scene.marked} />
        <Timeline scene={scene} windowMs={windowMs} />
      </div>
    </>
  );
}

export function Events({ scene, span }: { scene: Pick<Scene, "notes">; span: 4 | 5 | 12 }) {
  return (
    <Card title="Events" span={span}>
      <div class="short">
        <Scroll label="List of events">
          <ol class="events">
            {scene.notes.toReversed().map(({ at_ms, text }) => (
              <li key={at_ms + text}>
                <time class="quiet">{clock(at_ms)}</time> <span class="text">{text}</span>
              </li>
            ))}
          </ol>
        </Scroll>
      </div>
    </Card>
  );
}
