// The terms and roles of each member over time.

import { Card, termClass } from "../shared/layout";
import { isDown, type Period, type Scene } from "./scene";

const WINDOW_MS_MIN = 10_000;
/** A narrower bar has no room for its term. */
const LABEL_SHARE_MIN = 0.04;

export function Timeline({ scene, windowMs }: { scene: Scene; windowMs: number }) {
  const { now_ms, members, periods } = scene;
  const age = now_ms - (periods[0]?.at_ms ?? now_ms);
  const length = Math.min(Math.max(age, WINDOW_MS_MIN), windowMs);
  const share = (at_ms: number) => Math.max(0, 1 - (now_ms - at_ms) / length);
  return (
    <Card title="Terms" note={`The last ${Math.round(length / 1000)} s`}>
      <div class="timeline">
        {members.map(({ name }, member) => {
          const own = periods.filter((period) => period.member === member);
          const bars = own
            .map((period, at) => ({
              period,
              from: share(period.at_ms),
              to: share(own[at + 1]?.at_ms ?? now_ms),
            }))
            .filter(({ period, to }) => to > 0 && !isDown(period.role));
          const words = bars.map(({ period }) => describe(period)).join(", ");
          return (
            <div key={name} class="lane" role="img" aria-label={`${name}: ${words || "down"}`}>
              <b>{name}</b>
              <div>
                {bars.map(({ period, from, to }, at) => (
                  <span
                    key={at}
                    class={`${period.role} ${termClass(period.term)}`}
                    title={describe(period)}
                    style={{ left: `${from * 100}%`, width: `${(to - from) * 100}%` }}
                  >
                    {period.role === "leader" && to - from > LABEL_SHARE_MIN && period.term}
                  </span>
                ))}
              </div>
            </div>
          );
        })}
      </div>
      <ul class="legend">
        {["leader", "candidate", "follower"].map((role) => (
          <li key={role}>
            <i class={`swatch bar ${role} term-1`} /> {role}
          </li>
        ))}
      </ul>
    </Card>
  );
}

function describe({ role, term }: Period): string {
  return `${role} in term ${term}`;
}
