// Reads users and roles through etcd's JSON API.

import { call } from "../api";
import { prefixEnd, shown } from "../keys/bytes";

/** Each listed user and role costs a request. */
const LISTED_MAX = 50;

export const KINDS = { READ: "read", WRITE: "write", READWRITE: "read and write" };

/** As in the JSON API, with keys in base64. */
export interface Permission {
  permType?: keyof typeof KINDS;
  key?: string;
  range_end?: string;
}

export interface Accounts {
  isEnabled: boolean;
  users: { name: string; roles: string[] }[];
  roles: { name: string; permissions: Permission[] }[];
  /** All roles that can be granted. */
  roleNames: string[];
  /** The number of users and roles that match beyond the limit. */
  unlisted: number;
}

export async function readAccounts(filter: string): Promise<Accounts> {
  const [{ enabled = false }, { users: userNames = [] }, { roles: roleNames = [] }] =
    await Promise.all([
      call<{ enabled?: boolean }>("auth/status", {}),
      call<{ users?: string[] }>("auth/user/list", {}),
      call<{ roles?: string[] }>("auth/role/list", {}),
    ]);
  const matching = (names: string[]) => names.filter((name) => name.includes(filter));
  const user = async (name: string) => {
    const { roles = [] } = await call<{ roles?: string[] }>("auth/user/get", { name });
    return { name, roles };
  };
  const role = async (name: string) => {
    const { perm = [] } = await call<{ perm?: Permission[] }>("auth/role/get", { role: name });
    return { name, permissions: perm };
  };
  const [users, roles] = await Promise.all([
    Promise.all(matching(userNames).slice(0, LISTED_MAX).map(user)),
    Promise.all(matching(roleNames).slice(0, LISTED_MAX).map(role)),
  ]);
  return {
    isEnabled: enabled,
    users,
    roles,
    // The role root needs no definition.
    roleNames: [...roleNames.filter((name) => name !== "root"), "root"],
    unlisted: matching([...userNames, ...roleNames]).length - users.length - roles.length,
  };
}

export function describe({ permType = "READ", key = "", range_end = "" }: Permission): string {
  const [kind, from, to] = [KINDS[permType], atob(key), atob(range_end)];
  if (to === "") return `${kind} the key ${shown(from)}`;
  if (to === "\0") return from <= "\0" ? `${kind} all keys` : `${kind} from ${shown(from)} on`;
  if (to === prefixEnd(from)) return `${kind} the prefix ${shown(from)}`;
  return `${kind} from ${shown(from)} up to ${shown(to)}`;
}
