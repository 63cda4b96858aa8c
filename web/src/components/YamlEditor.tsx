// The YAML editor for configuration patches, built on CodeMirror.

import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { yaml } from "@codemirror/lang-yaml";
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { EditorView, highlightActiveLineGutter, highlightSpecialChars, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { useEffect, useEffectEvent, useRef, type JSX } from "react";

// The editor's shadow root inherits the CSS variables of style.css, so this one theme works in both
// the light and the dark colour scheme.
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

// When the user types over a selection, Chromium preserves the text colour in a style attribute,
// which the content security policy forbids. This handler replaces the selection itself instead.
const replaceSelection = EditorView.domEventHandlers({
  beforeinput({ inputType, data }, view) {
    if (inputType !== "insertText" || data === null || view.state.selection.main.empty) return false;
    view.dispatch(view.state.replaceSelection(data), { userEvent: "input.type", scrollIntoView: true });
    return true;
  },
});

interface Props {
  label: string;
  /** The text at mount. The editor ignores later changes of this property. */
  initial: string;
  /** The placeholder that is shown while the editor is empty. */
  example: string;
  onChange: (text: string) => void;
}

/** A YAML input with line numbers. The Tab key moves the focus on, as in any other input. */
export default function YamlEditor({ label, initial, example, onChange }: Props): JSX.Element {
  const host = useRef<HTMLDivElement>(null);
  const onTextChange = useEffectEvent(onChange);
  const createView = useEffectEvent(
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
          EditorView.updateListener.of((update) => {
            if (update.docChanged) onTextChange(update.state.doc.toString());
          }),
        ],
      }),
  );
  useEffect(() => {
    if (!host.current) return;
    // In the main document, CodeMirror would add a style element, which the content security policy
    // forbids. In a shadow root it uses an adopted style sheet instead, which is allowed.
    const root = host.current.shadowRoot ?? host.current.attachShadow({ mode: "open" });
    const view = createView(root);
    return () => view.destroy();
  }, []);
  return <div ref={host} className="yaml" />;
}
