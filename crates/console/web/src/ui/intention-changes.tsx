// The dialogs that create, change and delete an intention.

import { type Action, Field, type Running } from "../console/actions";
import { request } from "./api";
import { describe, type Intention, type Intentions, type Pair } from "./mesh";

/** Without the partition and namespace, the server would read the name `default/web` as `web`. */
function exactPath({ SourceName, DestinationName }: Pair): string {
  const source = `default/default/${SourceName}`;
  const destination = `default/default/${DestinationName}`;
  return `connect/intentions/exact?${new URLSearchParams({ source, destination })}`;
}

async function save(intention: Pair & Partial<Intention>, { field }: Running): Promise<string> {
  const { ID, SourceName, DestinationName, Meta } = intention;
  const fields = {
    SourceName,
    DestinationName,
    Action: field("action"),
    Description: field("description"),
  };
  // Tools such as Terraform find their intentions by ID, so a change must keep it.
  const path = ID ? `connect/intentions/${encodeURIComponent(ID)}` : exactPath(intention);
  await request(path, { method: "PUT", body: JSON.stringify(ID ? { ...fields, Meta } : fields) });
  return `Saved ${describe(intention)}.`;
}

function Terms({ initial }: { initial: Partial<Intention> }) {
  // The first option is the selected one.
  const verdicts = initial.Action === "deny" ? ["deny", "allow"] : ["allow", "deny"];
  return (
    <>
      <label>
        Action
        <select name="action">
          {verdicts.map((verdict) => (
            <option key={verdict}>{verdict}</option>
          ))}
        </select>
      </label>
      <Field label="Description" name="description" initial={initial.Description} kind="optional" />
    </>
  );
}

export function creation(known: Intentions): Action {
  return {
    title: "New intention",
    body: (
      <>
        <Field label="Source" name="source" placeholder="the caller, or * for all" />
        <Field label="Destination" name="destination" placeholder="the called service, or *" />
        <Terms initial={{}} />
      </>
    ),
    label: "Create",
    effect: "changes",
    run: async (running) => {
      const name = (field: string) => running.field(field).trim();
      const pair = { SourceName: name("source"), DestinationName: name("destination") };
      if (Object.values(pair).some((service) => service.includes("/"))) {
        throw new Error("A service in the mesh has no / in its name. Leave out the namespace");
      }
      if (known.exact(pair)) throw new Error(`${describe(pair)} exists. Edit it instead`);
      return save(pair, running);
    },
  };
}

/** Writes the intention of a pair, which may have none yet. `reason` says what decides now. */
export function change(intention: Intention, reason?: string): Action {
  return {
    title: `Intention ${describe(intention)}`,
    body: (
      <>
        {reason && <p class="text">{reason}</p>}
        <Terms initial={intention} />
      </>
    ),
    label: "Save",
    effect: "changes",
    run: (running) => save(intention, running),
  };
}

export function deletion(intention: Intention): Action {
  return {
    title: `Delete ${describe(intention)}?`,
    body: <p>A less exact intention, or the default, will decide about these calls.</p>,
    label: "Delete",
    effect: "destroys",
    run: async () => {
      await request(exactPath(intention), { method: "DELETE" });
      return `Deleted ${describe(intention)}.`;
    },
  };
}
