// The tables and views of a database, from pg_catalog.

import { useState } from "preact/hooks";
import { bytes, count } from "../shared/format";
import { Badge, Card, Table } from "../shared/layout";
import { DatabasePicker, defaultDatabase } from "./databases";
import type { Frame } from "./frame";
import { numberOf, Search, text } from "./parts";
import { Loaded, type Row, statement, useReport, useRows } from "./reads";
import { RELATIONS, type RelationColumn, RelationPage, type Sizes } from "./relation";

const ROWS_MAX = 500;
const LIST = `${RELATIONS} AND strpos(lower(n.nspname || '.' || c.relname COLLATE "pg_c_utf8"), $1) > 0
  ORDER BY n.nspname, c.relname LIMIT ${ROWS_MAX}`;

function linkTo(database: string, oid: string | null = ""): string {
  return `#/schema/${encodeURIComponent(database)}/${oid}`;
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

export function SchemaPage({ frame, item }: { frame: Frame; item: string }) {
  const [named = "", oid] = item.split("/");
  const database = decoded(named) || defaultDatabase(frame);
  if (oid) {
    const isMonitor = frame.cluster !== undefined;
    return <RelationPage key={item} back={linkTo(database)} {...{ database, oid, isMonitor }} />;
  }
  return <Relations key={database} database={database} databases={frame.databases} />;
}

function Relations({ database, databases }: { database: string; databases: string[] }) {
  const [search, setSearch] = useState("");
  const read = useRows<RelationColumn>(database, statement(LIST, search));
  const sizes = useReport<Sizes>({ sizes: { database } }).value;
  const row = (relation: Row<RelationColumn>) => [
    <span key={relation.oid} class="row">
      <a class="text" href={linkTo(database, relation.oid)}>
        {relation.name}
      </a>
      {relation.is_building === "t" && <Badge tone="warning">index in progress</Badge>}
    </span>,
    text(relation.schema),
    relation.kind,
    text(relation.owner),
    count(numberOf(relation.rows)),
    bytes(sizes?.[String(relation.oid)]),
  ];
  return (
    <>
      <div class="title spread">
        <h1>Schema</h1>
        <div class="row">
          <Search label="Find tables" onSearch={setSearch} />
          <DatabasePicker
            databases={databases}
            chosen={database}
            choose={(name) => location.assign(linkTo(name))}
          />
        </div>
      </div>
      <Card title="Tables and views" note="Sizes are of one replica, with indexes and old versions">
        <Loaded read={read}>
          {(rows) => (
            <Table
              label="tables"
              columns={["Name", "Schema", "Kind", "Owner", "#Rows, estimated", "#Size"]}
              rows={rows.map(row)}
              empty={search ? "No table matches." : "This database has no tables yet."}
              isWide
            />
          )}
        </Loaded>
        {read.value?.length === ROWS_MAX && (
          <p class="quiet">The first {ROWS_MAX}. Search for others.</p>
        )}
      </Card>
    </>
  );
}
