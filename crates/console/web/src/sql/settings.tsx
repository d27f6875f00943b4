// The roles, and the settings as a new session of the user has them.

import { useState } from "preact/hooks";
import { code, Search, text } from "./parts";
import { Listing, statement, useRows } from "./reads";

const ROLES = `SELECT rolname AS name, rolvaliduntil AS until,
    concat_ws(', ', CASE WHEN rolsuper THEN 'superuser' END, CASE WHEN rolcanlogin THEN 'login' END,
      CASE WHEN rolcreatedb THEN 'create databases' END, CASE WHEN rolcreaterole THEN 'create roles' END,
      CASE WHEN rolreplication THEN 'replication' END, nullif(rolconnlimit, -1) || ' connections') AS rights,
    (SELECT string_agg(DISTINCT pg_get_userbyid(roleid), ', ') FROM pg_auth_members WHERE member = r.oid) AS groups
  FROM pg_roles r WHERE rolname !~ '^pg_' AND strpos(lower(rolname COLLATE "pg_c_utf8"), $1) > 0 ORDER BY rolname`;
// The console sets the excluded ones for its own sessions.
const SETTINGS = `SELECT name, current_setting(name) AS value, short_desc AS meaning FROM pg_settings
  WHERE strpos(lower(name), $1) > 0
    AND name NOT IN ('application_name', 'client_encoding', 'lock_timeout', 'search_path')
  ORDER BY name NOT LIKE 'quorate.%', lower(name)`;

export function SettingsPage({ database }: { database: string }) {
  const [search, setSearch] = useState("");
  return (
    <>
      <div class="title spread">
        <h1>Roles and settings</h1>
        <Search label="Find by name" onSearch={setSearch} />
      </div>
      <div class="short">
        <Listing
          title="Roles"
          read={useRows<"name" | "rights" | "groups" | "until">(database, statement(ROLES, search))}
          columns={["Name", "Attributes", "Member of", "Password valid until"]}
          empty="No role matches."
          row={(role) => [role.name, role.rights, role.groups, role.until].map(text)}
        />
      </div>
      <Listing
        title="Settings"
        note={text(`For your sessions in ${database}`)}
        read={useRows<"name" | "value" | "meaning">(database, statement(SETTINGS, search))}
        columns={["Name", "Value", "Meaning"]}
        empty="No setting matches."
        row={(setting) => [code(setting.name), code(setting.value), text(setting.meaning)]}
      />
    </>
  );
}
