// The rows, notices and error of a run. Every value is PostgreSQL's text form.

import { useState } from "preact/hooks";
import { download } from "../console/download";
import { count, counted } from "../shared/format";
import { Notice, Scroll } from "../shared/layout";
import { csv, xlsx } from "./export";
import { Json } from "./json";

/** The characters on each side of an error's position. */
const CONTEXT = 60;
/** The end of a value that the node has cut. */
const CUT = /… \(\d+ bytes\)$/;
export const OUTCOME_UNKNOWN = "40003";

export interface Output {
  items: (Rows | Report)[];
  omitted: number;
  took_ms: number;
}

interface Rows {
  /** Null if the statement has failed after these rows. */
  tag: string | null;
  columns: { name: string; is_number: boolean }[];
  rows: (string | null)[][];
  row_count: number;
}

export interface Report {
  severity: string;
  code: string;
  message: string;
  detail: string | null;
  hint: string | null;
  /** In code points, from 1. */
  position: number | null;
}

export function Results({ text, output: { items, omitted } }: { text: string; output: Output }) {
  const hasError = items.some(
    (it) => "severity" in it && it.severity === "ERROR" && it.code !== OUTCOME_UNKNOWN,
  );
  return (
    <section class="stack" aria-label="Results">
      {items.map((item, at) =>
        "severity" in item ? (
          <Message key={at} report={item} text={text} />
        ) : (
          <Result key={at} result={item} number={at + 1} />
        ),
      )}
      {hasError && items.some((it) => "tag" in it && it.tag !== null) && (
        <p class="quiet">
          The error has also undone the earlier statements of its transaction. A text without COMMIT
          is one transaction.
        </p>
      )}
      <Notice>{omitted > 0 && `Not shown: ${count(omitted)} further results and notices.`}</Notice>
    </section>
  );
}

function Result({
  result: { tag, columns, rows, row_count },
  number,
}: {
  result: Rows;
  number: number;
}) {
  const kind = (column: number) => (columns[column]?.is_number ? "numeric" : undefined);
  const part = rows.length < row_count ? `The first ${count(rows.length)} of ` : "";
  return (
    <div class="card result">
      <div class="heading">
        <h2>{tag ?? "Before the error"}</h2>
        {columns.length > 0 && (
          <span class="row">
            <span class="quiet">
              {part}
              {counted(row_count, "row")}
            </span>
            <Export {...{ columns, rows, row_count }} />
          </span>
        )}
      </div>
      {columns.length > 0 && (
        <Scroll label={`Result ${number}`}>
          <table>
            <thead>
              <tr>
                {columns.map(({ name }, at) => (
                  <th key={at} scope="col" class={kind(at)}>
                    {name}
                  </th>
                ))}
              </tr>
            </thead>
            <tbody>
              {rows.map((row, at) => (
                <tr key={at}>
                  {row.map((value, at) => (
                    <td key={at} class={kind(at)}>
                      {value === null ? <i class="quiet">NULL</i> : <Json value={value} />}
                    </td>
                  ))}
                </tr>
              ))}
            </tbody>
          </table>
        </Scroll>
      )}
    </div>
  );
}

function Export({ columns, rows, row_count }: Omit<Rows, "tag">) {
  const [note, setNote] = useState("");
  const save = (extension: string, write: typeof csv | typeof xlsx) => {
    download("result", extension, [write([columns.map((it) => it.name), ...rows])]);
    const isPartial = rows.length < row_count || rows.flat().some((it) => CUT.test(it ?? ""));
    setNote(
      isPartial ? "The file has only what this page shows. For all, use \\copy in a shell." : "",
    );
  };
  return (
    <>
      {note && (
        <span class="notice" role="status">
          {note}
        </span>
      )}
      <button type="button" onClick={() => save("xlsx", xlsx)}>
        Export XLSX
      </button>
      <button type="button" onClick={() => save("csv", csv)}>
        Export CSV
      </button>
    </>
  );
}

export function Message({ report, text }: { report: Report; text: string }) {
  const isError = report.severity === "ERROR";
  return (
    <div class={isError ? "problem text" : "notice text"} role={isError ? "alert" : undefined}>
      <p>
        <b>
          {report.severity}
          {isError && ` ${report.code}`}:
        </b>{" "}
        {report.message}
      </p>
      {report.position !== null && <Place text={text} position={report.position} />}
      {report.detail && <p>{report.detail}</p>}
      {report.hint && <p>Hint: {report.hint}</p>}
    </div>
  );
}

function Place({ text, position }: { text: string; position: number }) {
  const before = [...text].slice(0, position - 1).join("");
  const lines = before.split("\n");
  const [, word, rest] =
    /^([\p{L}\d_]+|.?)(.*)/u.exec(text.slice(before.length, before.length + CONTEXT)) ?? [];
  return (
    <pre class="block text">
      Line {lines.length}: {lines.at(-1)?.slice(-CONTEXT)}
      <mark>{word || " "}</mark>
      {rest}
    </pre>
  );
}
