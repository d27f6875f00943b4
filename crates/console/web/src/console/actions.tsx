// Confirms an action in a dialog, runs it, and reports its outcome. The dialog belongs to no row of a
// table, so new frames cannot change what it is about.

import type { ComponentChildren, VNode } from "preact";
import { useEffect, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { messageOf } from "../shared/format";
import { Problem } from "../shared/layout";
import { noteChange } from "./refresh";

const OUTCOME_MS = 8000;

export interface Action {
  title: string;
  /** The consequences, and the fields of the form. */
  body: ComponentChildren;
  /** Of the button that confirms. */
  label: string;
  effect: "reads" | "changes" | "destroys";
  /** Returns a short outcome, or instructions that stay in the dialog. */
  run: (running: Running) => Promise<string | VNode>;
}

export interface Running {
  field: (name: string) => string;
  report: (progress: string) => void;
  /** Set when the user closes the dialog. */
  signal: AbortSignal;
}

let open: (action: Action) => void = () => {};

interface ButtonProps {
  children: string;
  /** Completes the button's name for screen readers, where several have the same text. */
  about?: string;
  disabled?: boolean;
  action: () => Action;
}

export function ActionButton({ children, about, disabled, action }: ButtonProps) {
  const label = about === undefined ? undefined : `${children} ${about}`;
  return (
    <button type="button" aria-label={label} disabled={disabled} onClick={() => open(action())}>
      {children}
    </button>
  );
}

/** Shows the dialogs and outcomes. A page has one. */
export function Actions() {
  const [action, setAction] = useState<Action>();
  const [outcome, setOutcome] = useState<{ text: string }>();
  open = setAction;
  useEffect(() => {
    const timer = outcome && setTimeout(() => setOutcome(undefined), OUTCOME_MS);
    return () => clearTimeout(timer);
  }, [outcome]);
  return (
    <>
      {action && (
        <Dialog
          action={action}
          onOutcome={(text) => setOutcome({ text })}
          onClosed={() => setAction(undefined)}
        />
      )}
      <p role="status" class="toast">
        {outcome?.text}
      </p>
    </>
  );
}

interface DialogProps {
  action: Action;
  onOutcome: (text: string) => void;
  onClosed: () => void;
}

function Dialog({ action, onOutcome, onClosed }: DialogProps) {
  const [dialog, id] = [useRef<HTMLDialogElement>(null), useId()];
  const [closed] = useState(new AbortController());
  const [state, setState] = useState<{ progress?: string; problem?: string; next?: VNode }>({});
  useLayoutEffect(() => {
    dialog.current?.showModal();
    return () => closed.abort();
  }, [dialog, closed]);
  const submit = async (fields: FormData) => {
    const [report, { signal }] = [(progress: string) => setState({ progress }), closed];
    report("Working…");
    try {
      const field = (name: string) => String(fields.get(name) ?? "");
      const outcome = await action.run({ field, report, signal });
      if (typeof outcome === "string") {
        onOutcome(outcome);
        dialog.current?.close();
      } else setState({ next: outcome });
    } catch (error) {
      const problem = describe(error, action);
      if (!signal.aborted) setState({ problem });
      else if (action.effect !== "reads") onOutcome(problem);
    }
    noteChange();
  };
  // A change that has begun cannot be cancelled.
  const canCancel = !state.next && (!state.progress || action.effect === "reads");
  return (
    <dialog ref={dialog} aria-labelledby={id} onClose={onClosed}>
      <form
        class="stack"
        onSubmit={(event) => {
          event.preventDefault();
          if (!state.progress) void submit(new FormData(event.currentTarget));
        }}
      >
        <h2 id={id} class="text">
          {action.title}
        </h2>
        {state.next ?? action.body}
        <Problem>{state.problem}</Problem>
        <p class="row buttons">
          <span role="status" class="quiet">
            {state.progress}
          </span>
          <button type="button" onClick={() => dialog.current?.close()}>
            {canCancel ? "Cancel" : "Close"}
          </button>
          {!state.next && (
            <button
              type="submit"
              class={`primary ${action.effect}`}
              aria-disabled={!!state.progress}
            >
              {action.label}
            </button>
          )}
        </p>
      </form>
    </dialog>
  );
}

function describe(error: unknown, { effect }: Action): string {
  const message = messageOf(error);
  return effect !== "reads" && /timed out|took too long|did not answer/.test(message)
    ? `The outcome is unknown: ${message}. Check it before you try again.`
    : `Failed: ${message}.`;
}

interface FieldProps {
  label: string;
  name: string;
  initial?: string;
  placeholder?: string;
  kind?: "required" | "optional" | "password";
}

export function Field({ label, name, initial, placeholder, kind = "required" }: FieldProps) {
  const common = { name, placeholder, defaultValue: initial, required: kind !== "optional" };
  return (
    // biome-ignore lint/a11y/noLabelWithoutControl: both branches are inputs
    <label>
      {label}
      {kind === "password" ? (
        <input type="password" autocomplete="new-password" {...common} />
      ) : (
        <input autocomplete="off" autocapitalize="none" spellcheck={false} {...common} />
      )}
    </label>
  );
}
