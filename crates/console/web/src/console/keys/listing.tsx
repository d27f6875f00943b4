// The path to a folder, and a list of its keys and folders. Consul's keys use them too.

import { count, counted } from "../../shared/format";
import { type Bytes, linkTo, type Place, shown } from "./bytes";
import type { Child } from "./tree";

export function Path({ folder, page }: { folder: Bytes; page?: string }) {
  const parts = folder.match(/[^/]*\/|[^/]+$/g) ?? [];
  return (
    <ol class="path" aria-label="Path">
      {["", ...parts].map((part, at) => (
        <li key={at}>
          <a href={linkTo("", parts.slice(0, at).join(""), page)}>
            {at === 0 ? "All keys" : shown(part)}
          </a>
        </li>
      ))}
    </ol>
  );
}

interface ListingProps {
  /** An item without a count is a folder of unknown size. */
  items: (Child | { name: Bytes; count?: undefined })[];
  place: Place;
  page?: string;
  /** Set if there are more. */
  onMore?: (() => void) | false;
}

export function Listing({ items, place: { key, folder }, page, onMore }: ListingProps) {
  const hidden = folder.lastIndexOf("/") + 1;
  return (
    <ul class="keys" aria-label="Keys">
      {items.map(({ name, count: keys }) => {
        const text = shown(name.slice(hidden) || name);
        return (
          <li key={name}>
            {keys === null ? (
              <a href={linkTo(name, folder, page)} aria-current={name === key ? "true" : undefined}>
                {text}
              </a>
            ) : (
              <a
                class="folder"
                href={linkTo("", name, page)}
                aria-label={keys === undefined ? undefined : `${text}, ${counted(keys, "key")}`}
              >
                <b>{text}</b> {keys !== undefined && <span class="quiet">{count(keys)}</span>}
              </a>
            )}
          </li>
        );
      })}
      {onMore && (
        <li>
          <button type="button" onClick={onMore}>
            Show more
          </button>
        </li>
      )}
    </ul>
  );
}
