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

/** The text, if a text field shows it and returns it unchanged. */
export function toEditable(bytes: Bytes): string | null {
  const text = toText(bytes);
  return text === null || /[^\P{Cc}\n\t]/u.test(text) ? null : text;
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

export function linkTo(key: Bytes): string {
  return `#/keys/${encodeURIComponent(key)}`;
}

/** Returns null for an address that `linkTo` did not make. */
export function fromLink(item: string): Bytes | null {
  try {
    return atob(btoa(decodeURIComponent(item))) || null;
  } catch {
    return null;
  }
}
