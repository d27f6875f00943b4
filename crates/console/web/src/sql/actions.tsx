// What the console can change. Each action is one statement, so the database checks the rights.

import { type Action, Field } from "../console/actions";
import { counted } from "../shared/format";
import { Notice } from "../shared/layout";
import type { Session } from "./frame";
import { errand, statement } from "./reads";

const REPLICAS = ["1", "2", "3", "4", "5", "6", "7", "8", "9"];

/** A warning stays in the dialog until the user has read it. */
function outcome(done: string, warnings: string[]) {
  if (warnings.length === 0) return done;
  return (
    <>
      <p class="text">{done}</p>
      {warnings.map((warning) => (
        <Notice key={warning}>Warning: {warning}</Notice>
      ))}
    </>
  );
}

export function endSession(database: string, { pid, user, text }: Session): Action {
  return {
    title: `End session ${pid} of ${user ?? "a dropped role"}?`,
    body: (
      <>
        <p>Its client is disconnected, its open transaction rolls back, and its locks are freed.</p>
        {text && <code class="text clamped">{text}</code>}
      </>
    ),
    label: "End session",
    effect: "destroys",
    run: async () => {
      const work = statement("SELECT pg_terminate_backend($1) AS ended", String(pid));
      const { rows } = await errand<"ended">(database, work);
      if (rows[0]?.ended === "t") return `Ended session ${pid}.`;
      return <Notice>Session {pid} has already ended, or its node does not answer.</Notice>;
    },
  };
}

/** `table` is qualified and quoted by the database. */
export function changeReplicas(database: string, table: string, own: string | null): Action {
  return {
    title: `Change the replicas of ${table}?`,
    body: (
      <>
        <p>
          The table stays in use while its replicas move. Three survive the loss of one node, and
          five of two. With one, the loss of that node's disk loses the table.
        </p>
        <label>
          Replicas
          <select name="replicas">
            <option value="default">The cluster's default</option>
            {REPLICAS.map((number) => (
              <option key={number} selected={number === own}>
                {number}
              </option>
            ))}
          </select>
        </label>
      </>
    ),
    label: "Change replicas",
    effect: "changes",
    run: async ({ field }) => {
      const wanted = Number(field("replicas"));
      const change = wanted ? `SET (replicas = ${wanted})` : "RESET (replicas)";
      const { warnings } = await errand(database, statement(`ALTER TABLE ${table} ${change}`));
      const rule = wanted ? counted(wanted, "replica") : "the cluster's default";
      return outcome(`The rule of ${table} is now ${rule}.`, warnings);
    },
  };
}

export function startBackup(database: string, scheduled: string | null): Action {
  return {
    title: "Back up the cluster?",
    body: (
      <>
        <p>
          The node writes all databases and roles to the location, unencrypted. The cluster then
          keeps old versions for the next incremental backup, which takes disk space.
        </p>
        <Field
          label="Location"
          name="location"
          initial={scheduled ?? ""}
          placeholder="/mnt/backups/quorate or s3://bucket/prefix"
        />
        <label>
          Kind
          <select name="kind">
            <option value="incremental">Incremental, if possible</option>
            <option value="full">Full</option>
          </select>
        </label>
      </>
    ),
    label: "Start backup",
    effect: "changes",
    run: async ({ field, report }) => {
      report("It continues if you close this.");
      const backup = { location: field("location").trim(), incremental: field("kind") !== "full" };
      const { warnings } = await errand(database, { backup });
      return outcome(`The backup to ${backup.location} is complete.`, warnings);
    },
  };
}
