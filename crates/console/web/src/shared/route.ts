// The current page is in the fragment of the address: #/page/item.

import { useLayoutEffect, useState } from "preact/hooks";

let discardEdit: (() => void) | null = null;

/** While `discard` is set, the user must confirm before leaving the page. */
export function guardEdit(discard: (() => void) | null): void {
  discardEdit = discard;
}

/** Asks whether to discard an unsaved edit, if there is one. */
export function mayLeave(): boolean {
  if (discardEdit && !confirm("Discard your unsaved changes?")) return false;
  discardEdit?.();
  return true;
}

addEventListener("beforeunload", (event) => discardEdit && event.preventDefault());

export function useRoute(): [page: string, item: string] {
  const [hash, setHash] = useState(location.hash);
  useLayoutEffect(() => {
    // A change of the fragment cannot be cancelled, only undone.
    const update = ({ oldURL }: HashChangeEvent) =>
      mayLeave() ? setHash(location.hash) : history.pushState(null, "", oldURL);
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  const [, page = "", ...item] = hash.split("/");
  return [page, item.join("/")];
}
