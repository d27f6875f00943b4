// The steps that the cluster is taking.

import { bytes } from "../shared/format";
import { Card, Table } from "../shared/layout";
import type { Move } from "./frame";

export function Moves({ moves }: { moves: Move[] }) {
  const rows = moves.map((move) => [
    `r${move.range}`,
    <span key="contents" class="text">
      {move.contents}
    </span>,
    describe(move),
    bytes(move.bytes),
  ]);
  return (
    <Card title="Moves">
      <div class="short">
        <Table
          label="moves"
          columns={["Range", "Holds", "Step", "#Size"]}
          rows={rows}
          empty="Nothing is moving."
          isWide
        />
      </div>
    </Card>
  );
}

function describe({ action, from, to }: Move): string {
  return {
    move: `Moves from node ${from} to node ${to}`,
    add: `Gets a replica on node ${to}`,
    remove: `Leaves node ${from}`,
    lead: `Hands the lead to node ${to}`,
    split: "Splits",
    merge: "Merges with the next range",
  }[action];
}
