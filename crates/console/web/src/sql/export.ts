// A result as a file in which a spreadsheet finds no formula.

import { strToU8, zipSync } from "fflate";

type Cells = (string | null)[][];

const NUMBER = /^-\d+(\.\d+)?(e[-+]?\d+)?$/;
const FORMULA = /^(\s*[=+\-@＝＋－＠]|[\t\r\n])/;
/** A spreadsheet that splits at semicolons or tabs misses our quotes, and begins a cell there. */
const INNER_FORMULA = /[;\t\r\n](?=(?:[^\S\t\r\n]|")*[=+\-@＝＋－＠])/g;
const FORMATS = "http://schemas.openxmlformats.org";
const RELATIONS = `${FORMATS}/officeDocument/2006/relationships`;
const SHEETS = `${FORMATS}/spreadsheetml/2006/main`;
const TYPE = "application/vnd.openxmlformats-";

/** NULL is an empty field without quotes. The byte order mark makes Excel read UTF-8. */
export function csv(rows: Cells): string {
  const field = (value: string | null) =>
    value === null ? "" : `"${defused(value).replaceAll('"', '""')}"`;
  return `\ufeff${rows.map((row) => `${row.map(field).join(",")}\r\n`).join("")}`;
}

/** An apostrophe makes a cell text. */
function defused(value: string): string {
  const prefix = FORMULA.test(value) && !NUMBER.test(value) ? "'" : "";
  return prefix + value.replace(INNER_FORMULA, (separator) => `${separator}'`);
}

/** Every cell has the type text, so leading zeros, long numbers and dates stay as they are. */
export function xlsx(rows: Cells): Uint8Array<ArrayBuffer> {
  const cell = (value: string | null) =>
    value === null
      ? "<c/>"
      : `<c t="inlineStr"><is><t xml:space="preserve">${escaped(value)}</t></is></c>`;
  const data = rows.map((row) => `<row>${row.map(cell).join("")}</row>`).join("");
  const link = (type: string, target: string) =>
    `<Relationships xmlns="${FORMATS}/package/2006/relationships"><Relationship Id="r1" Type="${RELATIONS}/${type}" Target="${target}"/></Relationships>`;
  const part = (name: string, type: string) =>
    `<Override PartName="/xl/${name}.xml" ContentType="${TYPE}officedocument.spreadsheetml.${type}+xml"/>`;
  const files = {
    "[Content_Types].xml": `<Types xmlns="${FORMATS}/package/2006/content-types">
      <Default Extension="rels" ContentType="${TYPE}package.relationships+xml"/>
      ${part("workbook", "sheet.main")}${part("worksheets/sheet1", "worksheet")}</Types>`,
    "_rels/.rels": link("officeDocument", "xl/workbook.xml"),
    "xl/_rels/workbook.xml.rels": link("worksheet", "worksheets/sheet1.xml"),
    "xl/workbook.xml": `<workbook xmlns="${SHEETS}" xmlns:r="${RELATIONS}">
      <sheets><sheet name="Result" sheetId="1" r:id="r1"/></sheets></workbook>`,
    "xl/worksheets/sheet1.xml": `<worksheet xmlns="${SHEETS}"><sheetData>${data}</sheetData></worksheet>`,
  };
  const encoded = Object.entries(files).map(([name, xml]) => [
    name,
    strToU8(`<?xml version="1.0" encoding="UTF-8"?>${xml}`),
  ]);
  return new Uint8Array(zipSync(Object.fromEntries(encoded)));
}

/** XML cannot hold most control characters, so the format writes them as _x0001_. */
function escaped(text: string): string {
  const hex = (character: string) =>
    character.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0");
  return text
    .replace(/[&<>\t\r\n]/g, (character) => `&#x${hex(character)};`)
    .replace(/[\p{Cc}\ufffe\uffff]|_(?=x[\dA-Fa-f]{4}_)/gu, (character) => `_x${hex(character)}_`);
}
