// Intentions, the decisions that follow from them, and the sidecars among services.

export const ANY = "*";
const SIDECAR_SUFFIX = "-sidecar-proxy";

export type Verdict = "allow" | "deny";

export interface Pair {
  SourceName: string;
  DestinationName: string;
}

export interface Intention extends Pair {
  /** Only intentions from Consul's older routes have one. */
  ID?: string;
  Action: Verdict;
  Description?: string;
  Meta?: Record<string, string>;
}

export class Intentions {
  private readonly byPair: Map<string, Intention>;

  constructor(all: Intention[]) {
    this.byPair = new Map(all.map((intention) => [keyOf(intention), intention]));
  }

  exact(pair: Pair): Intention | undefined {
    return this.byPair.get(keyOf(pair));
  }

  /** The most exact intention that covers a call. The destination counts more than the source. */
  deciding(pair: Pair): Intention | undefined {
    return (
      this.exact(pair) ??
      this.exact({ ...pair, SourceName: ANY }) ??
      this.exact({ ...pair, DestinationName: ANY }) ??
      this.exact({ SourceName: ANY, DestinationName: ANY })
    );
  }
}

/** As on the servers, only the destination ignores the case of ASCII letters. */
function keyOf({ SourceName, DestinationName }: Pair): string {
  const destination = DestinationName.replace(/[A-Z]/g, (letter) => letter.toLowerCase());
  return JSON.stringify([SourceName, destination]);
}

export function describe({ SourceName, DestinationName }: Pair): string {
  return `${SourceName} → ${DestinationName}`;
}

export function sidecarOf(service: string): string {
  return service + SIDECAR_SUFFIX;
}

/** Leaves out each sidecar whose service is in the list. */
export function withoutSidecars(names: string[]): string[] {
  const services = names.filter((name) => !name.endsWith(SIDECAR_SUFFIX));
  const sidecars = new Set(services.map(sidecarOf));
  return names.filter((name) => !sidecars.has(name));
}

/** The registered services and the names in intentions. The last entry stands for all others. */
export function participants(registered: string[], intentions: Intention[]): string[] {
  const services = withoutSidecars(registered).filter((name) => name !== "consul");
  const named = intentions.flatMap((pair) => [pair.SourceName, pair.DestinationName]);
  const names = new Set([...services, ...named].filter((name) => name !== ANY));
  return [...[...names].sort(), ANY];
}
