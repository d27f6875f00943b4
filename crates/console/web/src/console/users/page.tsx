// Users, roles and their permissions.

import { useCallback, useState } from "preact/hooks";
import { count } from "../../shared/format";
import { Badge, Card, Notice, Problem, Table } from "../../shared/layout";
import { type Action, ActionButton } from "../actions";
import { type Frame, outage } from "../frame";
import { useRefreshed } from "../refresh";
import { type Accounts, describe, readAccounts } from "./accounts";
import * as changes from "./changes";

const REST_FACTOR = 3;

export function UsersPage({ frame }: { frame: Frame }) {
  if (!outage(frame)) return <Loaded revision={frame.auth_revision} />;
  return (
    <>
      <div class="title">
        <h1>Users and roles</h1>
      </div>
      <Notice>Users and roles need a quorum.</Notice>
    </>
  );
}

function Loaded({ revision }: { revision: number }) {
  const [filter, setFilter] = useState("");
  const read = useCallback(() => readAccounts(filter), [filter]);
  const { value: accounts, problem } = useRefreshed(read, revision, REST_FACTOR);
  return (
    <>
      <div class="title spread">
        <h1>Users and roles</h1>
        {accounts && (
          <span class="row">
            <Badge tone={accounts.isEnabled ? "good" : "warning"}>
              authentication is {accounts.isEnabled ? "on" : "off"}
            </Badge>
            <ActionButton action={accounts.isEnabled ? changes.disable : changes.enable}>
              {accounts.isEnabled ? "Turn off" : "Turn on"}
            </ActionButton>
          </span>
        )}
      </div>
      <Problem>{problem}</Problem>
      <label class="narrow">
        Name contains
        <input onInput={(event) => setFilter(event.currentTarget.value)} />
      </label>
      <Notice>
        {!!accounts?.unlisted && `${count(accounts.unlisted)} more match. Type more of a name.`}
      </Notice>
      {accounts && <Users accounts={accounts} />}
      {accounts && <Roles accounts={accounts} />}
    </>
  );
}

function Users({ accounts: { users, roleNames } }: { accounts: Accounts }) {
  const rows = users.map(({ name, roles }) => [
    <b key="name" class="text">
      {name}
    </b>,
    <Grants
      key="roles"
      grants={roles.map((role) => ({ text: role, revoke: () => changes.revokeRole(name, role) }))}
      holder={name}
    />,
    <span key="actions" class="row actions">
      <ActionButton about={`to ${name}`} action={() => changes.grantRole(name, roleNames)}>
        Grant role
      </ActionButton>
      <ActionButton about={`of ${name}`} action={() => changes.changePassword(name)}>
        Change password
      </ActionButton>
      <ActionButton about={`user ${name}`} action={() => changes.deleteUser(name)}>
        Delete
      </ActionButton>
    </span>,
  ]);
  return (
    <Card title="Users" note={<ActionButton action={changes.addUser}>Add user</ActionButton>}>
      <Table
        label="users"
        columns={["User", "Roles", "#Actions"]}
        rows={rows}
        empty="No users."
        isWide
      />
    </Card>
  );
}

function Roles({ accounts: { roles } }: { accounts: Accounts }) {
  const rows = roles.map(({ name, permissions }) => [
    <b key="name" class="text">
      {name}
    </b>,
    name === "root" ? (
      "everything"
    ) : (
      <Grants
        key="permissions"
        grants={permissions.map((it) => ({
          text: describe(it),
          revoke: () => changes.revokePermission(name, it),
        }))}
        holder={name}
      />
    ),
    <span key="actions" class="row actions">
      <ActionButton
        about={`to ${name}`}
        disabled={name === "root"}
        action={() => changes.grantPermission(name)}
      >
        Grant permission
      </ActionButton>
      <ActionButton about={`role ${name}`} action={() => changes.deleteRole(name)}>
        Delete
      </ActionButton>
    </span>,
  ]);
  const columns = ["Role", "Permissions", "#Actions"];
  return (
    <Card title="Roles" note={<ActionButton action={changes.addRole}>Add role</ActionButton>}>
      <Table label="roles" columns={columns} rows={rows} empty="No roles." isWide />
    </Card>
  );
}

interface GrantsProps {
  grants: { text: string; revoke: () => Action }[];
  holder: string;
}

function Grants({ grants, holder }: GrantsProps) {
  if (grants.length === 0) return <span class="quiet">none</span>;
  return (
    <ul class="row grants">
      {grants.map(({ text, revoke }) => (
        <li key={text}>
          <span class="text">{text}</span>
          <ActionButton about={`${text} from ${holder}`} action={revoke}>
            Revoke
          </ActionButton>
        </li>
      ))}
    </ul>
  );
}
