// The workload of all nodes, and a page for each statement.

import { useState } from "preact/hooks";
import { count, counted, duration } from "../shared/format";
import { Card, Figures, Notice, Table } from "../shared/layout";
import { Search } from "./parts";
import { Plan } from "./plan";
import { Loaded, useReport } from "./reads";

const FIGURES = {
  total_ms: "Total time",
  calls: "Calls",
  mean_ms: "Mean",
  max_ms: "Longest",
  rows: "Rows",
  wait_ms: "Lock waits",
  retries: "Retries",
  conflicts: "Conflicts",
};
type Figure = keyof typeof FIGURES;
const ORDERS = Object.keys(FIGURES) as Figure[];

interface Totals extends Record<Figure, number> {
  id: string;
  text: string;
  user: string | null;
  database: string | null;
}

interface Workload {
  rows: Totals[];
  /** Those that match the search. */
  count: number;
  hidden: number;
  /** Of all that the user may see. */
  total_ms: number;
}

function shown(totals: Totals, figure: Figure): string {
  return (figure.endsWith("_ms") ? duration : count)(totals[figure]);
}

function origin({ user, database, total_ms }: Totals, all: Workload): string {
  const share = `${count((100 * total_ms) / (all.total_ms || 1))} % of the time`;
  return `${user ?? "a dropped role"} in ${database ?? "a dropped database"}, ${share}`;
}

/** The search and the order outlast a visit to one statement. */
export function StatementsPage({ id }: { id: string }) {
  const [search, setSearch] = useState("");
  const [order, setOrder] = useState<Figure>("total_ms");
  if (id) return <StatementPage key={id} id={id} />;
  return (
    <>
      <div class="title spread">
        <h1>Statements</h1>
        <div class="row">
          <Search label="Find statements" initial={search} onSearch={setSearch} />
          <label class="row">
            Sort by
            <select
              value={order}
              onChange={(event) => setOrder(event.currentTarget.value as Figure)}
            >
              {ORDERS.map((figure) => (
                <option key={figure} value={figure}>
                  {FIGURES[figure]}
                </option>
              ))}
            </select>
          </label>
        </div>
      </div>
      <List search={search} order={order} />
    </>
  );
}

function List({ search, order }: { search: string; order: Figure }) {
  const read = useReport<Workload>({ statements: { search, order } });
  const row = (totals: Totals, all: Workload) => [
    <span key={totals.id} class="lines text statement">
      <a href={`#/statements/${totals.id}`}>
        <code class="clamped">{totals.text}</code>
      </a>
      <small class="quiet">{origin(totals, all)}</small>
    </span>,
    ...ORDERS.map((figure) =>
      figure === order ? <b key={figure}>{shown(totals, figure)}</b> : shown(totals, figure),
    ),
  ];
  return (
    <Card title="Workload" note="Of all nodes, since their start or pg_stat_statements_reset()">
      <Loaded read={read}>
        {(all) => (
          <>
            <Table
              label="statements"
              columns={["Statement", ...ORDERS.map((figure) => `#${FIGURES[figure]}`)]}
              rows={all.rows.map((totals) => row(totals, all))}
              empty={search ? "No statement matches." : "No statement has ended yet."}
              isWide
            />
            <p class="quiet">
              {all.count > all.rows.length &&
                `The first ${all.rows.length} of ${count(all.count)}. `}
              {all.hidden > 0 &&
                `You need pg_read_all_stats to see ${counted(all.hidden, "statement")} of other roles.`}
            </p>
          </>
        )}
      </Loaded>
    </Card>
  );
}

function StatementPage({ id }: { id: string }) {
  const read = useReport<Workload>({ statements: { search: "", order: "total_ms", id } });
  const details = (all: Workload) => {
    const [totals] = all.rows;
    if (!totals)
      return <Notice>No node that answers knows this statement, or you may not see it.</Notice>;
    return (
      <>
        <Card title="Text" note={<span class="text">{origin(totals, all)}</span>}>
          <pre class="block text">{totals.text}</pre>
        </Card>
        <div class="many">
          <Figures figures={ORDERS.map((figure) => [FIGURES[figure], shown(totals, figure)])} />
        </div>
        {totals.database !== null && <Plan database={totals.database} text={totals.text} />}
        <p class="quiet">
          Lock waits are sampled ten times a second. A retry is a run that the node repeated by
          itself. A conflict is a serialization failure or a deadlock that reached the client.
        </p>
      </>
    );
  };
  return (
    <>
      <div class="title spread">
        <h1>Statement</h1>
        <a href="#/statements">All statements</a>
      </div>
      <Loaded read={read}>{details}</Loaded>
    </>
  );
}
