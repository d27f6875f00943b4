// What `quorate doctor` would report, at the top of every page.

import { counted } from "../shared/format";
import { Badge, Notice, WithCode } from "../shared/layout";
import { type Frame, nameOf, outage } from "./frame";

export function Findings({ frame }: { frame: Frame }) {
  const { findings } = frame;
  return (
    <section aria-label="Findings" aria-live="polite" hidden={findings.length === 0}>
      <ul class="findings">
        {findings.map(({ is_failure, problem, remedy }) => (
          <li
            key={problem}
            class={`${is_failure ? "failure" : "warning"} ${problem.startsWith("no quorum") ? "outage" : ""}`}
          >
            <Badge tone={is_failure ? "bad" : "warning"}>
              {is_failure ? "failure" : "warning"}
            </Badge>
            <b>{sentence(problem, frame)}</b>
            <p>
              <Remedy text={sentence(remedy, frame)} />
            </p>
          </li>
        ))}
      </ul>
    </section>
  );
}

/** Links the pages of the manual, which the member serves. */
function Remedy({ text }: { text: string }) {
  const parts = text.split(/(?<=[ (])(docs\/[a-z-]+\/[a-z-]+\.md)/);
  return (
    <>
      {parts.map((part, at) =>
        at % 2 ? (
          <a key={at} href={`/console/manual?${pageName(part)}`}>
            {part}
          </a>
        ) : (
          <WithCode key={at} text={part} />
        ),
      )}
    </>
  );
}

function pageName(path: string) {
  return path.slice(path.lastIndexOf("/") + 1, -".md".length);
}

/** The other pages need their room, so they show one line. */
export function FirstFailure({ frame }: { frame: Frame }) {
  const { findings } = frame;
  const failure = findings.find((it) => it.is_failure);
  if (!failure) return null;
  return (
    <p class="problem">
      <b>{sentence(failure.problem, frame)}.</b>{" "}
      <a href="#/">See {counted(findings.length, "finding")}</a>
    </p>
  );
}

/** Marks data that was read from this member's copy while the cluster cannot confirm it. */
export function StaleNotice({ frame }: { frame: Frame }) {
  return (
    <Notice>
      {outage(frame) &&
        `Possibly stale: this is the copy on ${nameOf(frame, frame.own)}, and other members may have later changes. Writes need a quorum.`}
    </Notice>
  );
}

/** Begins with a capital, unless the first word is the name of a member. */
function sentence(text: string, { members }: Frame): string {
  const isName = members.some(({ name }) => text.startsWith(`${name} `));
  return isName ? text : text.charAt(0).toUpperCase() + text.slice(1);
}
