// The list of stories, and the page of one. `quorate dev` has their texts and runs their steps.

import { useEffect, useState } from "preact/hooks";
import { Card, ConnectionBadge, Problem } from "../shared/layout";
import { HEADERS, NO_TOKEN, type Progress, post, useScenes } from "./api";
import { DatabaseStory } from "./database";
import { ClusterView, Events } from "./view";

interface Story {
  id: string;
  title: string;
  summary: string;
  steps: { title: string; look_for: string }[];
  lesson: string;
}

type Library = Record<"database" | "raft", Story[]>;

/** Requests leave in order, so that the end of one story cannot overtake the next one's start. */
let lastRequest: Promise<unknown> = Promise.resolve();

function request(body: object) {
  const reply = lastRequest.then(() => post("/api/story", body));
  lastRequest = reply;
  return reply;
}

export function StoriesPage({ id }: { id: string }) {
  const [library, setLibrary] = useState<Library | null>();
  useEffect(() => {
    fetch("/api/stories", { headers: HEADERS })
      .then((response) => (response.ok ? response.json() : null))
      .then(setLibrary, () => setLibrary(null));
  }, []);
  const isRaft = library?.raft.some((story) => story.id === id) ?? false;
  const stories = isRaft ? library?.raft : library?.database;
  const position = stories?.findIndex((story) => story.id === id) ?? -1;
  const story = stories?.[position];
  if (story)
    return (
      <StoryPage key={id} story={story} next={stories?.[position + 1]} hasSlowMotion={isRaft} />
    );
  return (
    <>
      <div class="title">
        <h1>Stories</h1>
        <p class="quiet">
          Each story starts a new cluster of real processes. Your development cluster stays as it
          is.
        </p>
      </div>
      <Problem>{library === null && NO_TOKEN}</Problem>
      <Shelf heading="The SQL database" stories={library?.database} />
      <Shelf heading="Raft" stories={library?.raft} />
    </>
  );
}

function Shelf({ heading, stories }: { heading: string; stories: Story[] | undefined }) {
  if (!stories?.length) return null;
  return (
    <>
      <h2>{heading}</h2>
      <ol class="grid stories">
        {stories.map(({ id, title, summary }) => (
          <li key={id} class="card span-4">
            <h3>
              <a href={`#/stories/${id}`}>{title}</a>
            </h3>
            <p class="quiet">{summary}</p>
          </li>
        ))}
      </ol>
    </>
  );
}

interface StoryProps {
  story: Story;
  next: Story | undefined;
  hasSlowMotion: boolean;
}

function StoryPage({ story, next, hasSlowMotion }: StoryProps) {
  const { line, moving, connection } = useScenes("/api/story/stream");
  const [attempt, setAttempt] = useState(0);
  const [begun, setBegun] = useState<{ attempt: number; problem: string }>();
  useEffect(() => {
    void request({ action: "begin", story: story.id }).then((reply) =>
      setBegun({ attempt, problem: reply.message }),
    );
  }, [story, attempt]);
  useEffect(() => () => void request({ action: "end" }), []);
  const progress = begun?.attempt === attempt && line?.story?.id === story.id ? line.story : null;
  return (
    <>
      <div class="title">
        <h1>{story.title}</h1>
        <ConnectionBadge connection={connection} />
        <p class="quiet">{story.summary}</p>
      </div>
      <Problem>{begun?.problem}</Problem>
      <div class="grid">
        <Guide
          story={story}
          next={next}
          hasSlowMotion={hasSlowMotion}
          progress={progress}
          restart={() => setAttempt(attempt + 1)}
        />
        {progress && line?.database && <DatabaseStory scene={line.database} />}
        {progress && line?.scene && (
          <>
            <ClusterView scene={line.scene} moving={moving} isNarrow />
            <Events scene={line.scene} span={12} />
          </>
        )}
      </div>
    </>
  );
}

interface GuideProps extends StoryProps {
  progress: Progress | null;
  restart: () => void;
}

function Guide({ story, next, hasSlowMotion, progress, restart }: GuideProps) {
  const [isSlowMotion, setIsSlowMotion] = useState(true);
  const done = progress?.steps_done ?? 0;
  const step = story.steps[done];
  const isWaiting = progress?.is_prepared === true && !progress.is_busy && !progress.failure;
  const run = () => {
    if (!isWaiting) return;
    if (step) void request({ action: "step", step: done, is_slow_motion: isSlowMotion });
    else location.hash = `#/stories/${next?.id ?? ""}`;
  };
  const state = progress?.is_prepared ? "Running" : "Preparing the cluster";
  const end = next ? `Next story: ${next.title}` : "All stories";
  return (
    <Card
      title="What to look for"
      span={3}
      note={step ? `Step ${done + 1} of ${story.steps.length}` : "The end"}
    >
      <p class="row">
        <button type="button" class="primary" aria-disabled={!isWaiting} onClick={run}>
          {step ? step.title : end}
        </button>
        <button type="button" onClick={restart}>
          Start again
        </button>
        {hasSlowMotion && (
          <label class="row">
            <input
              type="checkbox"
              checked={isSlowMotion}
              onChange={(event) => setIsSlowMotion(event.currentTarget.checked)}
            />
            Slow motion
          </label>
        )}
        <span role="status" class="quiet">
          {progress ? progress.is_busy && `${state}…` : "This story has no running cluster."}
        </span>
      </p>
      <div aria-live="polite">{!step && <p class="lesson">{story.lesson}</p>}</div>
      <Problem>{progress?.failure && `The story cannot go on: ${progress.failure}`}</Problem>
      <Steps story={story} done={done} />
    </Card>
  );
}

/** Only the current step and the one whose result is on the screen are unfolded. */
function Steps({ story, done }: { story: Story; done: number }) {
  return (
    <ol class="steps">
      {story.steps.map(({ title, look_for }, at) => (
        <li
          key={title}
          class={at < done ? "done" : undefined}
          aria-current={at === done ? "step" : undefined}
        >
          <details open={at === done || at === done - 1}>
            <summary>{title}</summary>
            <p>{look_for}</p>
          </details>
        </li>
      ))}
    </ol>
  );
}
