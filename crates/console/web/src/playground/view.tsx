// The pictures of a cluster, for the live playground, stories and traces alike.

import { clock } from "../shared/format";
import { Card, Scroll } from "../shared/layout";
import { Logs } from "./logs";
import { type Moving, Network, type Standing } from "./network";
import type { Scene } from "./scene";
import { Timeline } from "./timeline";

interface ViewProps {
  scene: Scene;
  moving?: Moving[];
  standing?: Standing;
  windowMs?: number;
}

export function ClusterView({ scene, moving, standing, windowMs = 60_000 }: ViewProps) {
  return (
    <>
      <Network members={scene.members} moving={moving} standing={standing} />
      <div class="span-7 stack">
        <Logs members={scene.members} marked={scene.marked} />
        <Timeline scene={scene} windowMs={windowMs} />
      </div>
    </>
  );
}

export function Events({ scene, span }: { scene: Scene; span: 4 | 12 }) {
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
