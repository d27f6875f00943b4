// Each log as a row of entries, coloured by term, with equal indexes below each other.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Card, RoleBadge, Scroll, termClass } from "../shared/layout";
import { isDown, type Member, roleOf } from "./scene";

/** Members report this many entries. */
const COLUMNS_MAX = 24;
const COLUMNS_MIN = 4;
const [COLUMN_PX, HEADING_PX] = [31, 140];

export function Logs({ members, marked }: { members: Member[]; marked: number | null }) {
  const holder = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const sizes = new ResizeObserver(([entry]) => setWidth(entry?.contentRect.width ?? 0));
    if (holder.current) sizes.observe(holder.current);
    return () => sizes.disconnect();
  }, []);
  const last = Math.max(0, ...members.map((it) => it.last));
  const fitting = Math.floor(
    (width - HEADING_PX) / Math.max(COLUMN_PX, 7 * String(last).length + 6),
  );
  const columns = Math.min(Math.max(fitting, COLUMNS_MIN), COLUMNS_MAX);
  const first = Math.max(1, last - columns + 1);
  const indexes = Array.from({ length: columns }, (_, column) => first + column);
  const mark = (index: number) => (index === marked ? "marked" : undefined);
  return (
    <Card title="Logs" note="Each entry shows its term">
      <div ref={holder}>
        <Scroll label="Table of log entries">
          <table class="logs">
            <thead>
              <tr>
                <th scope="col">Index</th>
                {indexes.map((index) => (
                  <th key={index} scope="col" class={mark(index)}>
                    {index}
                  </th>
                ))}
              </tr>
            </thead>
            <tbody>
              {members.map((member) => (
                <tr key={member.name} class={isDown(member.role) ? "down" : undefined}>
                  <th scope="row">
                    {member.name} <RoleBadge name={roleOf(member)} />
                  </th>
                  {indexes.map((index) => (
                    <td key={index} class={mark(index)}>
                      <Entry member={member} index={index} isFirst={index === first} />
                    </td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </Scroll>
      </div>
      <Legend />
    </Card>
  );
}

function Entry({ member, index, isFirst }: { member: Member; index: number; isFirst: boolean }) {
  if (index > member.last) {
    const isBehind = isFirst && member.last > 0;
    return isBehind ? <small title={`The log ends at ${member.last}`}>←{member.last}</small> : null;
  }
  const term = member.terms.at(index - member.last - 1);
  if (term === undefined) return <span class="quiet">·</span>;
  const state = index <= member.commit ? "committed" : "uncommitted";
  return (
    <span
      class={`entry ${state} ${termClass(term)}`}
      role="img"
      aria-label={`term ${term}, ${state}`}
    >
      {term}
    </span>
  );
}

function Legend() {
  return (
    <ul class="legend">
      <li>
        <i class="swatch entry committed term-1" /> committed
      </li>
      <li>
        <i class="swatch entry uncommitted term-1" /> not known to be committed
      </li>
      <li>· in a snapshot</li>
    </ul>
  );
}
