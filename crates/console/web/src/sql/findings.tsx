// The ranges that need attention, at the top of every page.

import { age, counted } from "../shared/format";
import { Badge, WithCode } from "../shared/layout";
import type { Cluster, Frame, Trouble } from "./frame";
import { linkTo } from "./ranges";

const NODES_NAMED_MAX = 8;

export function Findings({ frame: { health, cluster } }: { frame: Frame }) {
  const kinds = (["unavailable", "under-replicated"] as const).filter((it) => health[it] > 0);
  const obstacles = cluster?.obstacles ?? [];
  return (
    <section
      aria-label="Findings"
      aria-live="polite"
      hidden={kinds.length + obstacles.length === 0}
    >
      <ul class="findings">
        {kinds.map((kind) => (
          <li key={kind} class={kind === "unavailable" ? "outage" : "warning"}>
            {kind === "unavailable" ? (
              <Badge tone="bad">failure</Badge>
            ) : (
              <Badge tone="warning">warning</Badge>
            )}
            <b>
              {counted(health[kind], "range")} {health[kind] === 1 ? "is" : "are"} {kind}
            </b>
            {cluster && (
              <p>
                {cause(cluster.troubles[kind])}
                <WithCode text={kind === "unavailable" ? remedy(cluster) : outlook(cluster)} />{" "}
                <a href={linkTo({ table: null, health: kind, page: 0 })}>Show the ranges</a>
              </p>
            )}
          </li>
        ))}
        {obstacles.map(({ reason, ranges }) => (
          <li key={reason} class="warning">
            <Badge tone="warning">warning</Badge>
            <span>
              <b>{counted(ranges, "range")} cannot be placed.</b>{" "}
              <WithCode text={`${reason.charAt(0).toUpperCase()}${reason.slice(1)}.`} />
            </span>
          </li>
        ))}
      </ul>
    </section>
  );
}

function cause({ contents, missing }: Trouble): string {
  const affected = contents && `This affects ${contents}. `;
  if (missing.length === 0) return affected;
  if (missing.length === 1) return `${affected}Node ${missing[0]} does not answer. `;
  const nodes =
    missing.length > NODES_NAMED_MAX
      ? counted(missing.length, "node")
      : `Nodes ${missing.join(", ")}`;
  return `${affected}${nodes} do not answer. `;
}

function remedy({ troubles }: Cluster): string {
  return troubles.unavailable.missing.length === 0
    ? "All their nodes answer, so an election should end this within seconds."
    : "Start the missing nodes. If their data is lost for good, see `quorate sql recover`.";
}

function outlook({ troubles, dead_after_ms }: Cluster): string {
  return troubles["under-replicated"].missing.length === 0
    ? "The cluster adds replicas where the rules permit."
    : `After ${age(dead_after_ms)} of silence, the replicas move to other nodes, if there are any.`;
}
