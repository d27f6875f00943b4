// The actions that change users and roles.

import { type Action, Field, type Running } from "../actions";
import { call } from "../api";
import { fromText, prefixEnd } from "../keys/bytes";
import { describe, KINDS, type Permission } from "./accounts";

const change = (path: string, request: object, outcome: string) =>
  call(`auth/${path}`, request).then(() => outcome);

export const enable = (): Action => ({
  title: "Turn on authentication?",
  body: (
    <p>
      Clients without a user stop working, and you must log in. The user root must exist and have
      the role root.
    </p>
  ),
  label: "Turn on",
  effect: "changes",
  run: () => change("enable", {}, "Authentication is on."),
});

export const disable = (): Action => ({
  title: "Turn off authentication?",
  body: <p>Every client that reaches a member can then read and change everything.</p>,
  label: "Turn off",
  effect: "destroys",
  run: () => change("disable", {}, "Authentication is off."),
});

function Passwords() {
  return (
    <>
      <Field label="New password" name="password" kind="password" />
      <Field label="Repeat the password" name="repeated" kind="password" />
    </>
  );
}

function password({ field }: Running): string {
  if (field("password") !== field("repeated")) throw new Error("the passwords differ");
  return field("password");
}

export const addUser = (): Action => ({
  title: "Add a user",
  body: (
    <>
      <Field label="Name" name="name" />
      <Passwords />
    </>
  ),
  label: "Add",
  effect: "changes",
  run: (form) => {
    const name = form.field("name");
    return change("user/add", { name, password: password(form) }, `Added the user ${name}.`);
  },
});

export const changePassword = (name: string): Action => ({
  title: `Change the password of ${name}?`,
  body: (
    <>
      <p>The clients of this user must log in again.</p>
      <Passwords />
    </>
  ),
  label: "Change",
  effect: "changes",
  run: (form) =>
    change("user/changepw", { name, password: password(form) }, "Changed the password."),
});

export const deleteUser = (name: string): Action => ({
  title: `Delete the user ${name}?`,
  body: <p>The clients of this user lose their access at once.</p>,
  label: "Delete",
  effect: "destroys",
  run: () => change("user/delete", { name }, `Deleted the user ${name}.`),
});

export const grantRole = (user: string, roles: string[]): Action => ({
  title: `Grant a role to ${user}`,
  body: (
    <label>
      Role
      <select name="role" required>
        <option value="">Choose a role</option>
        {roles.map((role) => (
          <option key={role} value={role}>
            {role}
          </option>
        ))}
      </select>
    </label>
  ),
  label: "Grant",
  effect: "changes",
  run: ({ field }) => change("user/grant", { user, role: field("role") }, "Granted the role."),
});

export const revokeRole = (name: string, role: string): Action => ({
  title: `Revoke the role ${role} from ${name}?`,
  body: <p>The clients of this user lose the role's permissions at once.</p>,
  label: "Revoke",
  effect: "destroys",
  run: () => change("user/revoke", { name, role }, "Revoked the role."),
});

export const addRole = (): Action => ({
  title: "Add a role",
  body: <Field label="Name" name="name" />,
  label: "Add",
  effect: "changes",
  run: ({ field }) =>
    change("role/add", { name: field("name") }, `Added the role ${field("name")}.`),
});

export const deleteRole = (role: string): Action => ({
  title: `Delete the role ${role}?`,
  body: <p>All users with this role lose its permissions at once.</p>,
  label: "Delete",
  effect: "destroys",
  run: () => change("role/delete", { role }, `Deleted the role ${role}.`),
});

export const grantPermission = (name: string): Action => ({
  title: `Grant a permission to ${name}`,
  body: (
    <>
      <label>
        Access
        <select name="kind">
          {Object.entries(KINDS).map(([kind, text]) => (
            <option key={kind} value={kind}>
              {text}
            </option>
          ))}
        </select>
      </label>
      <label>
        Applies to
        <select name="scope">
          <option value="prefix">all keys with this prefix</option>
          <option value="key">only this key</option>
          <option value="all">all keys</option>
        </select>
      </label>
      <Field label="Key or prefix" name="key" placeholder="app/" kind="optional" />
    </>
  ),
  label: "Grant",
  effect: "changes",
  run: ({ field }) => {
    const [key, scope] = [fromText(field("key")), field("scope")];
    if ((key === "") !== (scope === "all")) {
      throw new Error("enter a key or prefix, or leave it empty and choose all keys");
    }
    const range_end = scope === "key" ? "" : btoa(prefixEnd(key));
    const perm = { permType: field("kind"), key: btoa(key || "\0"), range_end };
    return change("role/grant", { name, perm }, "Granted the permission.");
  },
});

export const revokePermission = (role: string, permission: Permission): Action => ({
  title: `Revoke a permission from ${role}?`,
  body: <p class="text">This role will no longer permit its users to {describe(permission)}.</p>,
  label: "Revoke",
  effect: "destroys",
  run: () => {
    const { key, range_end } = permission;
    return change("role/revoke", { role, key, range_end }, "Revoked the permission.");
  },
});
