// Disk, memory and quota; alarms, damage and repair.

import { bytes, clock, count } from "../shared/format";
import { Badge, Card, Fact } from "../shared/layout";
import { type Frame, nameOf } from "./frame";

/** The share from which a meter warns, as the alerts for the quota do. */
const NEARLY_FULL = 0.8;

export function Resources({ frame: { store, memory, disks } }: { frame: Frame }) {
  return (
    <Card title="Disk, memory and quota" span={6} note="On this member">
      {disks.map(({ directory, free_bytes, total_bytes }) => (
        <Meter
          key={directory}
          label={`Disk (${directory})`}
          used={total_bytes - free_bytes}
          limit={total_bytes}
        />
      ))}
      <Meter label="Keys in memory" used={memory.keys_bytes} limit={memory.budget_bytes} />
      {store.quota_bytes !== null && (
        <Meter label="Quota" used={store.used_bytes} limit={store.quota_bytes} />
      )}
      <dl class="facts">
        {store.quota_bytes === null && (
          <Fact name="Quota" value={`none; ${bytes(store.used_bytes)} used`} />
        )}
        <Fact name="Store file" value={bytes(store.file_bytes)} />
        <Fact name="Resident memory" value={bytes(memory.resident_bytes)} />
      </dl>
    </Card>
  );
}

function Meter({ label, used, limit }: { label: string; used: number; limit: number }) {
  return (
    <label class="meter">
      <span>{label}</span>
      <span class="quiet">
        {bytes(used)} of {bytes(limit)}
      </span>
      <progress value={used} max={limit} class={used > limit * NEARLY_FULL ? "full" : undefined} />
    </label>
  );
}

export function Health({ frame }: { frame: Frame }) {
  const { alarms, details, store } = frame;
  return (
    <Card title="Alarms, damage and repair" span={6}>
      {alarms.map(({ member, kind }) => (
        <p key={member + kind}>
          <Badge tone="bad">{kind}</Badge> on {nameOf(frame, member)}.
        </p>
      ))}
      <dl class="facts">
        <Fact name="Alarms" value={count(alarms.length)} />
        <Fact name="Repairs since the start" value={count(frame.repairs)} />
        <Fact name="Quarantined after data loss" value={frame.is_quarantined ? "yes" : "no"} />
        <Fact name="Oldest revision" value={count(Math.max(store.compacted, 1))} />
      </dl>
      {details?.damage.map(({ at_ms, cause }) => (
        <p key={at_ms} class="text">
          <Badge tone="warning">repaired</Badge> {clock(at_ms)}: {cause}
        </p>
      ))}
    </Card>
  );
}
