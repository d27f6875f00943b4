// Keys and values are bytes. Here they are strings with one character for each byte, which compare as
// the bytes do, and which btoa and atob convert for the JSON API.

export type Bytes = string;

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

export function fromText(text: string): Bytes {
  return Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("");
}

/** Returns null if the bytes are not UTF-8. */
export function toText(bytes: Bytes): string | null {
  try {
    return decoder.decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0)));
  } catch {
    return null;
  }
}

/** Text for display, with escapes for control characters and for bytes that are not UTF-8. */
export function shown(bytes: Bytes): string {
  const escaped = (byte: string) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
  return toText(bytes)?.replace(/[^\P{Cc}\n\t]/gu, escaped) ?? bytes.replace(/[^ -~\n]/g, escaped);
}

/** The first key after all keys with this prefix; a zero byte stands for no end. */
export function prefixEnd(prefix: Bytes): Bytes {
  const kept = prefix.replace(/\xff+$/, "");
  return kept
    ? kept.slice(0, -1) + String.fromCharCode(kept.charCodeAt(kept.length - 1) + 1)
    : "\0";
}

/** Everything up to the last slash of a key. */
export function folderOf(key: Bytes): Bytes {
  return key.slice(0, key.lastIndexOf("/") + 1);
}

/** What a page of keys shows: a folder, and beside it a key. */
export interface Place {
  key: Bytes | null;
  folder: Bytes;
}

export function linkTo(key: Bytes, folder = folderOf(key), page = "keys"): string {
  const rest = folder === folderOf(key) ? "" : `/${encodeURIComponent(folder)}`;
  return `#/${page}/${encodeURIComponent(key)}${rest}`;
}

/** An address that `linkTo` did not make leads to the top. */
export function fromLink(item: string): Place {
  try {
    const [key = "", folder] = item.split("/").map((it) => atob(btoa(decodeURIComponent(it))));
    return { key: key || null, folder: folder ?? folderOf(key) };
  } catch {
    return { key: null, folder: "" };
  }
}
