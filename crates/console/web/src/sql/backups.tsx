// Backups and replication slots: what copies the data elsewhere, and holds its history.

import { ActionButton } from "../console/actions";
import { bytes } from "../shared/format";
import { Badge, type Tone } from "../shared/layout";
import { startBackup } from "./actions";
import { code, moment, numberOf, text } from "./parts";
import { Listing, REPORT_MS, statement, useRows } from "./reads";

const SCHEDULE = statement(`SELECT current_setting('quorate.backup_to') AS location,
  current_setting('quorate.backup_interval') AS every, current_setting('is_superuser') AS may_start`);
const PROGRESS = statement(`SELECT command, node, location, phase, bytes_done, bytes_total,
  extract(epoch FROM started) * 1000 AS ms FROM quorate.backup_progress`);
const BACKUPS =
  statement(`SELECT extract(epoch FROM time) * 1000 AS ms, kind, series, state, problem, bytes
  FROM quorate.backups ORDER BY time DESC LIMIT 200`);
const SLOTS =
  statement(`SELECT slot_name AS name, database, active_pid AS pid, wal_status AS status,
  confirmed_flush_lsn AS confirmed, extract(epoch FROM inactive_since) * 1000 AS ms
  FROM pg_replication_slots ORDER BY slot_name`);
const TONES: Record<string, Tone> = { complete: "good", unusable: "bad" };

export function BackupsPage({ database }: { database: string }) {
  const [schedule] = useRows<"location" | "every" | "may_start">(database, SCHEDULE).value ?? [];
  return (
    <>
      <div class="title spread">
        <div class="title">
          <h1>Backups and slots</h1>
          <p class="quiet text">
            {schedule?.location
              ? `Every ${schedule.every} to ${schedule.location}`
              : schedule && "No backups are scheduled. The setting quorate.backup_to starts them."}
          </p>
        </div>
        <div class="row">
          <ActionButton
            disabled={schedule?.may_start !== "on"}
            action={() => startBackup(database, schedule?.location ?? null)}
          >
            Back up now
          </ActionButton>
          {schedule?.may_start === "off" && <small class="quiet">Only a superuser can</small>}
        </div>
      </div>
      <Progress database={database} />
      <div class="short">
        <Backups database={database} />
      </div>
      <Slots database={database} />
    </>
  );
}

function Progress({ database }: { database: string }) {
  type Column = "command" | "node" | "location" | "phase" | "bytes_done" | "bytes_total" | "ms";
  return (
    <Listing
      title="Under way"
      read={useRows<Column>(database, PROGRESS, REPORT_MS)}
      columns={["Work", "Location", "Phase", "Since", "#Done"]}
      empty="No backup or restore is running."
      row={(work) => [
        `${work.command} on node ${work.node}`,
        code(work.location),
        work.phase,
        moment(numberOf(work.ms)),
        `${bytes(numberOf(work.bytes_done))} of about ${bytes(numberOf(work.bytes_total))}`,
      ]}
    />
  );
}

function Backups({ database }: { database: string }) {
  return (
    <Listing
      title="Backups"
      note="The latest at the schedule's location. For other locations, see Events"
      read={useRows<"ms" | "kind" | "series" | "state" | "problem" | "bytes">(database, BACKUPS)}
      columns={["Time", "Kind", "Series", "State", "#Size"]}
      empty="There are none."
      row={(backup) => [
        moment(numberOf(backup.ms)),
        backup.kind,
        code(backup.series),
        <span key="state" class="text">
          <Badge tone={TONES[String(backup.state)] ?? "warning"}>{backup.state}</Badge>{" "}
          {backup.problem}
        </span>,
        bytes(numberOf(backup.bytes)),
      ]}
    />
  );
}

function Slots({ database }: { database: string }) {
  return (
    <Listing
      title="Replication slots"
      note="An unused slot keeps old versions on the disks"
      read={useRows<"name" | "database" | "pid" | "status" | "confirmed" | "ms">(database, SLOTS)}
      columns={["Name", "Database", "State", "Unused since", "Confirmed position"]}
      empty="There are none."
      row={(slot) => [
        text(slot.name),
        text(slot.database),
        slot.status === "lost" ? (
          <Badge key="state" tone="bad">
            lost
          </Badge>
        ) : (
          <Badge key="state" tone={slot.pid ? "good" : "warning"}>
            {slot.pid ? `used by ${slot.pid}` : "unused"}
          </Badge>
        ),
        moment(numberOf(slot.ms)),
        code(slot.confirmed),
      ]}
    />
  );
}
