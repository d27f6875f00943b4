// Backups, compaction and alarms.

import { bytes, count } from "../shared/format";
import { Badge, Card, Fact, Notice, Table } from "../shared/layout";
import { type Action, ActionButton, Field } from "./actions";
import { call, send, toDecimal } from "./api";
import { readBackup } from "./backup";
import { download } from "./download";
import { type Frame, nameOf, outage } from "./frame";

/** The form proposes to keep this many revisions, so that watchers can still resume. */
const KEPT_REVISIONS = 1000;
const BEFORE_DISARMING: Record<string, string> = {
  NOSPACE: "Free space first, or the alarm returns.",
  CORRUPT:
    "The cluster takes writes again. Read the finding about this alarm first: a member may have writes that the others lack.",
};

export function MaintenancePage({ frame }: { frame: Frame }) {
  const [{ store }, disabled] = [frame, outage(frame) !== null];
  const alarms = frame.alarms.map((alarm) => [
    <Badge key="kind" tone="bad">
      {alarm.kind}
    </Badge>,
    nameOf(frame, alarm.member),
    <ActionButton key="disarm" about={alarm.kind} disabled={disabled} action={() => disarm(alarm)}>
      Disarm
    </ActionButton>,
  ]);
  return (
    <>
      <div class="title">
        <h1>Maintenance</h1>
      </div>
      <Notice>{disabled && "Compaction and alarms need a quorum. A backup does not."}</Notice>
      <div class="grid">
        <Card title="Backup" span={4}>
          <p>
            One file with all keys and their history, leases, users and Consul's data.{" "}
            <code>quorate snapshot restore</code> reads it.
          </p>
          <p class="last">
            <ActionButton action={() => backUp(frame)}>Download backup</ActionButton>
          </p>
        </Card>
        <Card title="Compaction" span={4}>
          <dl class="facts">
            <Fact name="Current revision" value={count(store.revision)} />
            <Fact name="Oldest revision" value={count(Math.max(store.compacted, 1))} />
            <Fact name="Data with its history" value={bytes(store.used_bytes)} />
          </dl>
          <p class="last">
            <ActionButton disabled={disabled} action={() => compact(frame)}>
              Compact
            </ActionButton>
          </p>
        </Card>
        <Card title="Alarms" span={4}>
          <Table
            label="alarms"
            columns={["Alarm", "Member", "#Action"]}
            rows={alarms}
            empty="No alarms."
            isWide
          />
        </Card>
      </div>
    </>
  );
}

function backUp(frame: Frame): Action {
  const stale = `Without a quorum, it has only what ${nameOf(frame, frame.own)} knows to be committed.`;
  return {
    title: "Download a backup?",
    body: (
      <>
        <p>
          The file is not encrypted, and has every value and password hash. The data has{" "}
          {bytes(frame.store.used_bytes)}. Keep this page open until the download begins.
        </p>
        <Notice>{outage(frame) && stale}</Notice>
      </>
    ),
    label: "Download",
    effect: "reads",
    run: async ({ report, signal }) => {
      const response = await send("/v3/maintenance/snapshot", {}, signal);
      return download("quorate", "db", await readBackup(response, report));
    },
  };
}

function compact({ store }: Frame): Action {
  const kept = store.revision - KEPT_REVISIONS;
  const proposed = kept > Math.max(store.compacted, 1) ? kept : store.revision;
  return {
    title: "Compact the history?",
    body: (
      <>
        <p>
          Versions that were replaced before this revision are deleted for good. Current values
          stay. Watchers that are further behind must start again.
        </p>
        <Field label="Oldest revision to keep" name="revision" initial={String(proposed)} />
      </>
    ),
    label: "Compact",
    effect: "destroys",
    run: async ({ field }) => {
      const revision = field("revision").trim();
      if (!/^[1-9]\d*$/.test(revision)) throw new Error("the revision must be a positive number");
      await call("kv/compaction", { revision });
      return `Compacted up to revision ${revision}.`;
    },
  };
}

function disarm({ member, kind }: Frame["alarms"][number]): Action {
  const request = { action: "DEACTIVATE", alarm: kind, memberID: toDecimal(member) };
  return {
    title: `Disarm ${kind}?`,
    body: <p>{BEFORE_DISARMING[kind]}</p>,
    label: "Disarm",
    effect: "changes",
    run: () => call("maintenance/alarm", request).then(() => `Disarmed ${kind}.`),
  };
}
