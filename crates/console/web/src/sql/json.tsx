// JSON as a tree. It shows parts of the text, because parsed values would lose the digits of large
// numbers, the order of keys, and repeated keys.

import { useState } from "preact/hooks";

const TOKEN = /"(?:[^"\\]|\\.)*"|[[\]{},:]/g;
const SUMMARY_CHARACTERS = 80;

/** Whether the text is an object or an array with members. */
export function isTree(text: string): boolean {
  try {
    return /^\s*[[{]/.test(text) && Object.keys(JSON.parse(text)).length > 0;
  } catch {
    return false;
  }
}

export function membersOf(text: string): { name: string; value: string }[] {
  const members = [];
  let [depth, from, name] = [0, 0, ""];
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    if (depth === 1 && ":,]}".includes(token)) {
      const value = text.slice(from, index).trim();
      if (token === ":") name = value;
      else members.push({ name: name || String(members.length), value });
      from = index + 1;
    }
    if (depth === 0) from = index + 1;
    depth += Number("[{".includes(token)) - Number("]}".includes(token));
  }
  return members;
}

/** Other text stays as it is. */
export function Json({ name, value }: { name?: string; value: string }) {
  const [isOpen, setIsOpen] = useState(false);
  const label = name && <span class="quiet">{name}: </span>;
  if (!isTree(value))
    return (
      <>
        {label}
        {value}
      </>
    );
  const characters = [...value.replace(/\s*\n\s*/g, " ")];
  return (
    <details class="json" onToggle={(event) => setIsOpen(event.currentTarget.open)}>
      <summary>
        {label}
        {characters.slice(0, SUMMARY_CHARACTERS).join("")}
        {characters.length > SUMMARY_CHARACTERS && "…"}
      </summary>
      {isOpen && (
        <ul>
          {membersOf(value).map((member, at) => (
            <li key={at}>
              <Json {...member} />
            </li>
          ))}
        </ul>
      )}
    </details>
  );
}
