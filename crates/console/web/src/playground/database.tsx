// The database of the development cluster, with buttons for faults, and that of a story.

import { counted } from "../shared/format";
import { Badge, Card, ConnectionBadge, Notice, Problem, Scroll, WithCode } from "../shared/layout";
import { NO_TOKEN, useScenes } from "./api";
import { FaultList, useActions } from "./faults";
import { Ranges } from "./ranges";
import { useRewind } from "./rewind";
import type { DatabaseScene } from "./scene";
import { Events } from "./view";

export function DatabasePage() {
  const { line, connection } = useScenes("/api/database/stream");
  const { scene, isPast, slider } = useRewind(line?.database);
  const { act, outcome } = useActions();
  const caveat = isPast ? "Rewound" : scene?.problem && "Last known state";
  const nodes = line?.database?.nodes.filter((it) => it.role !== "removed") ?? [];
  return (
    <>
      <div class="title">
        <h1>{heading(scene)}</h1>
        {caveat && connection === "live" ? (
          <Badge tone="warning">{caveat}</Badge>
        ) : (
          <ConnectionBadge connection={connection} />
        )}
        {slider}
      </div>
      <Problem>{connection === "refused" && NO_TOKEN}</Problem>
      {line && !scene && (
        <Notice>
          <WithCode text="This cluster has no SQL nodes. Run `quorate demo` or `quorate dev --sql`." />{" "}
          The <a href="#/stories">stories</a> start their own.
        </Notice>
      )}
      {scene && (
        <div class="grid">
          <Ranges scene={scene} />
          <Card title="Nodes and faults" span={8} note="Each name opens that node's console">
            <FaultList members={nodes} consoleOf={(node) => node.console} act={act} />
            <div class="row">
              <button type="button" class="primary" onClick={() => act({ action: "add" })}>
                Add a node
              </button>
              <button type="button" onClick={() => act({ action: "heal" })}>
                Heal everything
              </button>
              {outcome}
            </div>
          </Card>
          <Events scene={scene} span={4} />
        </div>
      )}
    </>
  );
}

function heading(scene: DatabaseScene | null | undefined): string {
  if (scene?.problem) return "The database does not answer";
  if (!scene?.ranges.length) return "Database";
  const holders = new Set(scene.ranges.flatMap((it) => it.replicas));
  return `${counted(scene.ranges.length, "range")} on ${counted(holders.size, "node")}`;
}

export function DatabaseStory({ scene }: { scene: DatabaseScene }) {
  return (
    <div class="grid stage">
      <Ranges scene={scene} />
      <Card title="What the nodes answered" span={7} note="newest first">
        <div class="short">
          <Scroll label="List of answers">
            <ol class="answers">
              {scene.answers.toReversed().map(({ at_ms, text }) => (
                <li key={at_ms + text} class="text">
                  <WithCode text={text} />
                </li>
              ))}
            </ol>
          </Scroll>
        </div>
      </Card>
      <Events scene={scene} span={5} />
    </div>
  );
}
