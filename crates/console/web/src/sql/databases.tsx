// Chooses the database of a query or a feed.

import type { Frame } from "./frame";

/** As in psql, the database with the user's name comes first. */
export function defaultDatabase({ databases, user }: Frame): string {
  return databases.includes(user) ? user : (databases[0] ?? user);
}

export function DatabasePicker({
  databases,
  chosen,
  choose,
}: {
  databases: string[];
  chosen: string | undefined;
  choose: (database: string) => void;
}) {
  // The choice stays if its database goes, so that no statement runs in another one by surprise.
  const choices = [...new Set([...databases, chosen])];
  return (
    <label class="row">
      Database
      <select class="narrow" value={chosen} onChange={(it) => choose(it.currentTarget.value)}>
        {choices.map((it) => (
          <option key={it} value={it}>
            {it}
          </option>
        ))}
      </select>
    </label>
  );
}
