import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { yaml } from "@codemirror/lang-yaml";
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { EditorView, highlightActiveLineGutter, highlightSpecialChars, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { useEffect, useEffectEvent, useRef, type JSX } from "react";

// The variables of style.css reach into the shadow root, so one theme serves light and dark.
const theme = EditorView.theme({
  "&": { height: "100%" },
  "&.cm-focused": { outline: "none" },
  ".cm-scroller": { font: "inherit" },
  ".cm-content": { caretColor: "currentColor" },
  ".cm-gutters": { color: "var(--mantine-color-dimmed)", background: "var(--page)", borderColor: "var(--line)" },
  ".cm-lineNumbers .cm-gutterElement": { minWidth: "2.25rem", paddingRight: "0.5rem" },
  ".cm-activeLineGutter": { color: "var(--mantine-color-text)", background: "var(--accent)" },
  ".cm-placeholder": { color: "var(--mantine-color-placeholder)" },
  ".cm-specialChar": { color: "var(--failed)" },
});

const colours = HighlightStyle.define([
  { tag: tags.propertyName, color: "var(--working)" },
  { tag: tags.string, color: "var(--good)" },
  { tag: tags.comment, color: "var(--mantine-color-dimmed)" },
]);

// When Chromium replaces a selection, it keeps the colour in a style attribute, which the content security policy forbids.
const replaceSelection = EditorView.domEventHandlers({
  beforeinput({ inputType, data }, view) {
    if (inputType !== "insertText" || data === null || view.state.selection.main.empty) return false;
    view.dispatch(view.state.replaceSelection(data), { userEvent: "input.type", scrollIntoView: true });
    return true;
  },
});

interface Props {
  label: string;
  /** The text that it starts with. */
  initial: string;
  /** What it shows while it is empty. */
  example: string;
  onChange: (text: string) => void;
}

/** A field for YAML, with line numbers. Tab leaves it, like any other field. */
export default function YamlEditor({ label, initial, example, onChange }: Props): JSX.Element {
  const host = useRef<HTMLDivElement>(null);
  const report = useEffectEvent(onChange);
  const open = useEffectEvent(
    (root: ShadowRoot) =>
      new EditorView({
        root,
        parent: root,
        doc: initial,
        extensions: [
          lineNumbers(),
          highlightActiveLineGutter(),
          highlightSpecialChars(),
          history(),
          keymap.of([...defaultKeymap, ...historyKeymap]),
          yaml(),
          syntaxHighlighting(colours),
          theme,
          replaceSelection,
          placeholder(example),
          EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" }),
          EditorView.updateListener.of((update) => update.docChanged && report(update.state.doc.toString())),
        ],
      }),
  );
  useEffect(() => {
    if (!host.current) return;
    // In a document, CodeMirror adds a style element, which the content security policy forbids. In a shadow root, it adopts a style sheet.
    const view = open(host.current.shadowRoot ?? host.current.attachShadow({ mode: "open" }));
    return () => view.destroy();
  }, []);
  return <div ref={host} className="yaml" />;
}
