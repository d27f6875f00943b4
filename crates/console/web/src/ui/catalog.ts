// The objects of Consul's API, and what the page derives from them.

import type { Health } from "../console/consul/api";
import { fromText, linkTo } from "../console/keys/bytes";

/** Its index changes with every check, also with those that pass. */
export const FAILING_CHECKS = `health/state/any?filter=${encodeURIComponent('Status != "passing"')}`;
const SEVERITY: Record<Health, number> = { passing: 0, warning: 1, critical: 2 };

export interface Node {
  Node: string;
  Address: string;
}

export interface Service {
  ID: string;
  Service: string;
  Address: string;
  Port: number;
  Tags: string[] | null;
  Meta: Record<string, string> | null;
  Connect?: { Native?: boolean };
  Proxy?: {
    DestinationServiceName?: string;
    Upstreams?: { DestinationName: string; LocalBindPort?: number }[];
  };
}

export interface Check {
  CheckID: string;
  Name: string;
  Node: string;
  /** Empty for a check of the node. */
  ServiceName: string;
  ServiceID: string;
  Status: Health;
  Output: string;
}

export interface Instance {
  Node: Node;
  Service: Service;
  /** Includes the checks of the node. */
  Checks: Check[];
}

export interface Session {
  ID: string;
  Name: string;
  Node: string;
  TTL: string;
  Behavior: string;
  /** In nanoseconds. */
  LockDelay: number;
  NodeChecks: string[] | null;
  ServiceChecks: { ID: string }[] | null;
}

/** The worst status of the checks. Without checks, Consul counts an instance as passing. */
export function healthOf(checks: Check[]): Health {
  return checks.reduce<Health>((health, check) => worse(health, check.Status), "passing");
}

/** The worst status of each node or service that has one of the checks. */
export function healthBy(field: "Node" | "ServiceName", checks: Check[]): (name: string) => Health {
  const found = new Map<string, Health>();
  for (const it of checks)
    found.set(it[field], worse(found.get(it[field]) ?? "passing", it.Status));
  return (name) => found.get(name) ?? "passing";
}

export function worse(a: Health, b: Health): Health {
  return SEVERITY[b] > SEVERITY[a] ? b : a;
}

export function tally(instances: Instance[]): Record<Health, number> {
  const counts = { passing: 0, warning: 0, critical: 0 };
  for (const { Checks } of instances) counts[healthOf(Checks)]++;
  return counts;
}

export function worstFirst<T>(items: T[], health: (item: T) => Health): T[] {
  return items.toSorted((a, b) => SEVERITY[health(b)] - SEVERITY[health(a)]);
}

/** The fragment for a path of Consul's own pages, such as `/ui/dc1/services/web`. */
export function fragmentOf(path: string): string {
  const [, , , page, ...rest] = path.split("/");
  if (page === "services" || page === "nodes") return `#/${page}/${rest[0] ?? ""}`;
  if (page === "intentions") return "#/intentions";
  if (page !== "kv") return "";
  try {
    const name = fromText(decodeURIComponent(rest.join("/")));
    return name.endsWith("/edit") ? linkTo(name.replace(/\/edit$/, "")) : linkTo("", name);
  } catch {
    return "#/keys";
  }
}
