// The tables, and the ranges of one or all of them. The node filters them, and sends one page.

import { bytes, count, counted } from "../shared/format";
import { Badge, Card, Table, type Tone } from "../shared/layout";
import { type Cluster, HEALTHS, type Health, type Range, type Ranges } from "./frame";
import { nameOf, RangeMap } from "./map";
import { moment } from "./parts";

/** Without its table, a key is only bytes. */
const OWNERLESS_KEY = /^\/[\da-f]+$/;
const TONES: Record<Health, Tone> = {
  unavailable: "bad",
  "under-replicated": "warning",
  misplaced: "plain",
  healthy: "good",
};

export interface Selection {
  table: number | null;
  health: Health | null;
  page: number;
}

export function linkTo({ table, health, page }: Selection): string {
  return `#/ranges/${table ?? "all"}/${health ?? "any"}/${page}`;
}

/** The reverse of `linkTo`. Whatever is no valid number counts as 0. */
export function selectionOf(item: string): Selection {
  const [table, health, page] = item.split("/");
  return {
    table: Number(table) >>> 0 || null,
    health: HEALTHS.find((it) => it === health) ?? null,
    page: Number(page) >>> 0,
  };
}

interface Props {
  ranges: Ranges;
  cluster: Cluster;
  selection: Selection;
  search: string;
  setSearch: (text: string) => void;
}

export function RangesPage(props: Props) {
  const { ranges, cluster, selection } = props;
  const { table, rule, rows } = ranges;
  return (
    <>
      <div class="title spread">
        <div class="title">
          <h1 class="text">{table?.name ?? "All tables"}</h1>
          {table && <HealthBadge health={table.health} />}
          <p class="quiet text">
            {table ? table.place : "Default rule"}: {counted(rule.replicas, "replica")} in{" "}
            {rule.zones.join(", ") || "any zone"}
            {rule.leader_zone && `, led from ${rule.leader_zone}`}
          </p>
        </div>
        <label class="row">
          Health
          <select
            value={selection.health ?? "any"}
            onChange={(event) => {
              const health = HEALTHS[event.currentTarget.selectedIndex - 1] ?? null;
              location.hash = linkTo({ ...selection, health, page: 0 });
            }}
          >
            {["any", ...HEALTHS].map((it) => (
              <option key={it}>{it}</option>
            ))}
          </select>
        </label>
      </div>
      <div class="browser">
        <Tables {...props} />
        <div class="stack">
          <Card title="Replicas" note={<Pager {...props} />}>
            {rows.length > 0 ? (
              <RangeMap ranges={rows} cluster={cluster} />
            ) : (
              <p class="quiet">No range matches.</p>
            )}
          </Card>
          {rows.length > 0 && <List ranges={rows} />}
        </div>
      </div>
    </>
  );
}

function Tables({ ranges: { tables, table_count }, selection, search, setSearch }: Props) {
  const link = (table: number | null) => ({
    href: linkTo({ table, health: null, page: 0 }),
    "aria-current": table === selection.table || undefined,
  });
  const part = tables.length < table_count ? `${tables.length} of ` : "";
  return (
    <Card title="Tables" note={`${part}${count(table_count)}`}>
      <input
        type="search"
        aria-label="Find tables"
        placeholder="Find tables"
        maxLength={200}
        value={search}
        onInput={(event) => setSearch(event.currentTarget.value)}
      />
      <ul class="tables">
        <li>
          <a {...link(null)}>
            <b>All tables</b>
          </a>
        </li>
        {tables.map((it) => (
          <li key={it.oid}>
            <a {...link(it.oid)}>
              <b class="text">{it.name}</b>
              {it.health === "healthy" ? (
                <small>{bytes(it.bytes)}</small>
              ) : (
                <HealthBadge health={it.health} />
              )}
              <small class="quiet text">{it.place}</small>
              <small class="quiet">{counted(it.ranges, "range")}</small>
            </a>
          </li>
        ))}
      </ul>
    </Card>
  );
}

function Pager({ ranges: { count: total, page, page_size, rows }, selection }: Props) {
  const [first, last] = [page * page_size, Math.ceil(total / page_size) - 1];
  if (last <= 0) return <>{counted(total, "range")}, in the order of their keys</>;
  const targets = Object.entries({ First: 0, Previous: page - 1, Next: page + 1, Last: last });
  return (
    <span class="row">
      {count(first + 1)} to {count(first + rows.length)} of {counted(total, "range")}
      {targets.map(([name, to]) =>
        to === page || to < 0 || to > last ? (
          <span key={name}>{name}</span>
        ) : (
          <a key={name} href={linkTo({ ...selection, page: to })}>
            {name}
          </a>
        ),
      )}
    </span>
  );
}

function List({ ranges }: { ranges: Range[] }) {
  const rows = ranges.map((range) => [
    nameOf(range),
    <span key="contents" class="lines text">
      {range.contents || (!range.dropped && "no table")}
      {range.dropped && (
        <span class="quiet">
          {bytes(range.dropped.bytes)} of dropped data, erased after{" "}
          {moment(range.dropped.kept_until_ms)}
        </span>
      )}
      {!OWNERLESS_KEY.test(range.start_key ?? "") && (
        <code class="quiet clamped">{range.start_key}</code>
      )}
    </span>,
    <HealthBadge key="health" health={range.health} />,
    range.voters.join(", ") || "–",
    count(range.leader),
    bytes(range.bytes),
    count(range.requests_per_second),
  ]);
  const hasKeys = ranges.some((it) => it.start_key !== null);
  const columns = ["Range", hasKeys ? "Holds, and first key" : "Holds", "Health", "#Nodes"];
  return (
    <Card title="Ranges" note={!hasKeys && "Keys need the role pg_read_all_data"}>
      <Table
        label="ranges"
        columns={[...columns, "#Leader", "#Size", "#Requests/s"]}
        rows={rows}
        isWide
      />
    </Card>
  );
}

function HealthBadge({ health }: { health: Health }) {
  return <Badge tone={TONES[health]}>{health}</Badge>;
}
