// Collects the file that `Maintenance.Snapshot` streams as lines of JSON.

import { bytes } from "../shared/format";

interface Line {
  result?: { blob?: string; remaining_bytes?: string };
  error?: { message: string };
}

/** Throws unless the file is complete: the checksum follows the last part of the database. */
export async function readBackup(
  response: Response,
  report: (progress: string) => void,
): Promise<Blob[]> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  // The browser may keep blobs on disk.
  const parts: Blob[] = [];
  let [rest, received, endings] = ["", 0, 0];
  for (let part = await reader?.read(); part && !part.done; part = await reader?.read()) {
    const lines = (rest + part.value).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) {
      const { result, error }: Line = JSON.parse(line);
      if (!result) throw new Error(error?.message);
      const [text, remaining] = [atob(result.blob ?? ""), Number(result.remaining_bytes ?? 0)];
      const data = new Uint8Array(text.length);
      for (let at = 0; at < text.length; at++) data[at] = text.charCodeAt(at);
      parts.push(new Blob([data]));
      received += data.length;
      if (remaining === 0) endings++;
      report(`${bytes(received)} of ${bytes(received + remaining)}`);
    }
  }
  if (endings !== 2) throw new Error("the backup ended early, so nothing was saved");
  return parts;
}
