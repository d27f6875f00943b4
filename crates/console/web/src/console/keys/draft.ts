// An unsaved edit. It outlasts its editor, so that an expired login does not lose it.

import { useLayoutEffect, useState } from "preact/hooks";
import { guardEdit } from "../../shared/route";
import { currentUser } from "../api";
import type { Bytes } from "./bytes";
import type { Version } from "./store";
import type { Form } from "./value";

/** The text in the field, and the version that it began with. */
export interface Draft {
  text: string;
  form: Form;
  base: Version | null;
}

let kept: { name: Bytes; user: string | null; draft: Draft } | null = null;

/** The edit of a key; null until the user types. */
export function useDraft(name: Bytes): [Draft | null, (draft: Draft | null) => void] {
  const isOwn = kept?.name === name && (kept.user === null || kept.user === currentUser());
  const [draft, setDraft] = useState((isOwn && kept?.draft) || null);
  useLayoutEffect(() => {
    kept = draft && { name, user: currentUser(), draft };
    const discard = () => {
      kept = null;
      guardEdit(null);
      setDraft(null);
    };
    guardEdit(draft && discard);
  }, [name, draft]);
  return [draft, setDraft];
}
