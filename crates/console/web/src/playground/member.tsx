// The state of the member that the user has clicked.

import { count, duration } from "../shared/format";
import { Card, Fact } from "../shared/layout";
import { isDown, type Member, roleOf } from "./scene";

interface StateProps {
  member: Member;
  members: Member[];
  onClose: () => void;
}

export function MemberState({ member, members, onClose }: StateProps) {
  const { name, details, timer } = member;
  const nameAt = (position: number | null) => members[position ?? -1]?.name ?? "none";
  const facts: [string, string][] = [
    ["Role", roleOf(member)],
    ["Term", count(member.term)],
    ["Last entry", count(member.last)],
    ["Committed", count(member.commit)],
  ];
  if (details) {
    const noTimer = member.role === "leader" ? "none" : "stopped";
    facts.push(
      ["On its disk", count(details.durable)],
      ["Applied", count(details.applied)],
      ["Voted for", nameAt(member.vote)],
      ["Leader", nameAt(details.leader)],
      ["Election timer", timer ? duration(timer.left_ms) : noTimer],
    );
    details.matched.forEach((last, position) => {
      if (last !== null) facts.push([`Known on ${nameAt(position)}`, count(last)]);
    });
  }
  const close = (
    <button type="button" onClick={onClose}>
      Close
    </button>
  );
  return (
    <Card title={`${isDown(member.role) ? "Last state" : "State"} of ${name}`} note={close}>
      <dl class="facts state">
        {facts.map(([name, value]) => (
          <Fact key={name} name={name} value={value} />
        ))}
      </dl>
    </Card>
  );
}
