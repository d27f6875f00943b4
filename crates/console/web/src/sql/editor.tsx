// CodeMirror for SQL. It lives in a shadow root, where its styles need no <style> element, which
// the page's policy forbids.

import {
  acceptCompletion,
  autocompletion,
  type CompletionSource,
  closeCompletion,
  completionKeymap,
  ifNotIn,
} from "@codemirror/autocomplete";
import { history, historyKeymap, standardKeymap, toggleComment } from "@codemirror/commands";
import { PostgreSQL, sql } from "@codemirror/lang-sql";
import { bracketMatching, HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { Compartment } from "@codemirror/state";
import { EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { useLayoutEffect, useRef } from "preact/hooks";

/** Columns by schema and table. */
export type Names = Record<string, Record<string, string[]>>;

const LANGUAGE = new Compartment();
const COLOURS = HighlightStyle.define([
  { tag: [tags.keyword, tags.typeName], color: "var(--accent)" },
  { tag: [tags.string, tags.number, tags.bool, tags.null], color: "var(--warning)" },
  { tag: tags.comment, color: "var(--quiet)", fontStyle: "italic" },
]);
const THEME = EditorView.theme({
  "&": { border: "1px solid var(--edge)", borderRadius: "6px", maxHeight: "45vh" },
  "&.cm-focused": { outline: "2px solid var(--accent)" },
  ".cm-scroller": { font: "13px / 1.6 var(--mono)", borderRadius: "6px" },
  ".cm-content": { minHeight: "140px", caretColor: "var(--text)" },
  ".cm-gutters": { background: "none", color: "var(--quiet)", border: "none" },
  ".cm-placeholder": { color: "var(--quiet)" },
  ".cm-tooltip": { background: "var(--card)", border: "1px solid var(--edge)" },
  ".cm-tooltip-autocomplete ul li[aria-selected]": {
    background: "var(--accent)",
    color: "var(--card)",
  },
});

interface Props {
  text: string;
  names: Names | undefined;
  onChange: (text: string) => void;
  onRun: (text: string) => void;
}

/** Chromium would copy the colour of the replaced text into a style, which the policy forbids. */
function typeOverSelection({ inputType, data }: InputEvent, view: EditorView): boolean {
  if (inputType !== "insertText" || !data || view.state.selection.main.empty) return false;
  view.dispatch(view.state.replaceSelection(data), {
    userEvent: "input.type",
    scrollIntoView: true,
  });
  return true;
}

function extensions(props: { current: Props }) {
  const run = (view: EditorView) => {
    closeCompletion(view);
    props.current.onRun(view.state.doc.toString());
    return true;
  };
  return [
    keymap.of([
      { key: "Ctrl-Enter", run },
      { key: "Meta-Enter", run },
      { key: "Mod-/", run: toggleComment },
      // Enter always begins a line, and without a list Tab leaves the editor.
      { key: "Tab", run: acceptCompletion },
      ...completionKeymap.filter((binding) => binding.key !== "Enter"),
      ...standardKeymap,
      ...historyKeymap,
    ]),
    LANGUAGE.of([]),
    THEME,
    syntaxHighlighting(COLOURS),
    autocompletion({ icons: false, defaultKeymap: false, interactionDelay: 0 }),
    bracketMatching(),
    history(),
    lineNumbers(),
    placeholder("SELECT version();"),
    EditorView.domEventHandlers({ beforeinput: typeOverSelection }),
    EditorView.lineWrapping,
    EditorView.contentAttributes.of({ "aria-label": "SQL", tabindex: "0" }),
    EditorView.updateListener.of(
      (update) => update.docChanged && props.current.onChange(update.state.doc.toString()),
    ),
  ];
}

/** The library completes columns only after a dot. This offers those of the tables in the text. */
function columns(names: Names): CompletionSource {
  const tables = Object.values(names).flatMap((schema) => Object.entries(schema));
  return ifNotIn(["String", "QuotedIdentifier", "LineComment", "BlockComment"], (context) => {
    if (context.matchBefore(/\.\w*/)) return null;
    const text = context.state.doc.toString().toLowerCase();
    const found = tables.flatMap(([name, own]) => (text.includes(name.toLowerCase()) ? own : []));
    const quoted = (name: string) =>
      /^[a-z_][a-z_\d]*$/.test(name) ? name : `"${name.replaceAll('"', '""')}"`;
    const word = context.matchBefore(/\w+/);
    const options = [...new Set(found)].map((label) => ({ label, apply: quoted(label) }));
    return word || context.explicit ? { from: word?.from ?? context.pos, options } : null;
  });
}

export function Editor(props: Props) {
  const holder = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView | null>(null);
  const latest = useRef(props);
  latest.current = props;
  useLayoutEffect(() => {
    const root = holder.current?.attachShadow({ mode: "open" });
    view.current = new EditorView({
      root,
      parent: root,
      doc: latest.current.text,
      extensions: extensions(latest),
    });
    return () => view.current?.destroy();
  }, []);
  useLayoutEffect(() => {
    const shown = view.current?.state.doc.toString() ?? "";
    if (shown === props.text) return;
    view.current?.dispatch({ changes: { from: 0, to: shown.length, insert: props.text } });
    view.current?.focus();
  }, [props.text]);
  useLayoutEffect(() => {
    const schema = props.names ?? {};
    const language = sql({
      dialect: PostgreSQL,
      schema,
      defaultSchema: "public",
      upperCaseKeywords: true,
    });
    const more = PostgreSQL.language.data.of({ autocomplete: columns(schema) });
    view.current?.dispatch({ effects: LANGUAGE.reconfigure([language, more]) });
  }, [props.names]);
  return <div ref={holder} />;
}
