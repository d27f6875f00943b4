// The forms in which a text field shows a value, and how its text becomes bytes again.

import { type Bytes, fromText, shown, toText } from "./bytes";

/** Deeper levels of JSON are not indented further, which bounds the length of the text. */
const DEPTH_MAX = 32;
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;

/** `json` is an object or array on one line. JSON with several lines is text, as its author laid it out. */
export type Form = "text" | "crlf" | "json" | "base64";

export function formOf(value: Bytes): Form {
  const text = toText(value);
  if (text === null || /[^\P{Cc}\n\t]/u.test(text.replaceAll("\r\n", "\n"))) return "base64";
  if (text.includes("\r")) return "crlf";
  return /^[{[][^\n]*\n?$/.test(text) && isJson(text) ? "json" : "text";
}

export function toField(value: Bytes, form: Form): string {
  if (form === "base64") return btoa(value);
  const text = toText(value) ?? "";
  return form === "json" ? formatted(text) : text.replaceAll("\r\n", "\n");
}

/** JSON keeps the newline at the end of `original`. Throws if the text does not have its form. */
export function fromField(text: string, form: Form, original: Bytes): Bytes {
  if (form === "text") return fromText(text);
  if (form === "crlf") return fromText(text.replaceAll("\n", "\r\n"));
  if (form === "json") {
    if (!isJson(text))
      throw new Error("the value is not valid JSON: correct it, or turn off Format JSON");
    return fromText(text.match(TOKEN)?.join("") ?? "") + (original.endsWith("\n") ? "\n" : "");
  }
  try {
    return atob(text);
  } catch {
    throw new Error("the value is not valid base64");
  }
}

/** A value for reading and comparing, with escapes for bytes that are not text. */
export function toReadable(value: Bytes): string {
  const form = formOf(value);
  return form === "base64" ? shown(value) : toField(value, form);
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Changes only the spaces. Parsing would round long numbers, and reorder or merge fields. */
function formatted(json: string): string {
  const opens = (token: string) => token === "{" || token === "[";
  let [text, depth, previous] = ["", 0, ""];
  for (const token of json.match(TOKEN) ?? []) {
    const closes = token === "}" || token === "]";
    if (closes) depth--;
    if (previous === "," || opens(previous) !== closes) {
      text += `\n${"  ".repeat(Math.min(depth, DEPTH_MAX))}`;
    }
    text += token === ":" ? ": " : token;
    if (opens(token)) depth++;
    previous = token;
  }
  return text;
}
