// Gives the user a file that the page has put together.

import { bytes } from "../shared/format";

/** The browser needs the address until the download has begun. */
const ADDRESS_MS = 60_000;

/** Adds the time in UTC to the name. Returns a sentence about the file. */
export function download(stem: string, extension: string, parts: BlobPart[]): string {
  const file = new Blob(parts, { type: "application/octet-stream" });
  const time = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
  const link = document.createElement("a");
  link.href = URL.createObjectURL(file);
  link.download = `${stem}-${time}.${extension}`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), ADDRESS_MS);
  return `Downloaded ${link.download} (${bytes(file.size)}).`;
}
