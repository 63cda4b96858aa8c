import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { yaml } from "@codemirror/lang-yaml";
import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { tags } from "@lezer/highlight";
import { useEffect, useEffectEvent, useRef, type JSX } from "react";

const LOOK = [
  EditorView.theme({
    "&": { border: "1px solid var(--line)", borderRadius: "0.5rem", overflow: "hidden", fontSize: "0.85rem" },
    "&.cm-focused": { outline: "2px solid var(--working)" },
    ".cm-scroller": { fontFamily: "var(--mantine-font-family-monospace)", lineHeight: "1.5" },
    ".cm-content": { minHeight: "20rem", caretColor: "var(--mantine-color-text)" },
    ".cm-gutters": { background: "var(--page)", color: "var(--mantine-color-dimmed)", border: "0" },
    ".cm-placeholder": { color: "var(--mantine-color-placeholder)" },
  }),
  syntaxHighlighting(
    HighlightStyle.define([
      { tag: tags.propertyName, color: "var(--working)" },
      { tag: tags.string, color: "var(--good)" },
      { tag: tags.comment, color: "var(--mantine-color-dimmed)" },
    ]),
  ),
];

interface Props {
  label: string;
  /** The text at the start. The editor keeps its own from then on. */
  initial: string;
  example: string;
  onChange: (text: string) => void;
}

export default function YamlEditor({ label, initial, example, onChange }: Props): JSX.Element {
  const host = useRef<HTMLDivElement>(null);
  const changed = useEffectEvent(onChange);
  const create = useEffectEvent((root: ShadowRoot) => {
    const extensions = [
      [lineNumbers(), history(), yaml(), placeholder(example), keymap.of([...defaultKeymap, ...historyKeymap]), LOOK],
      EditorView.lineWrapping,
      EditorView.contentAttributes.of({ "aria-label": label }),
      EditorView.updateListener.of((update) => update.docChanged && changed(update.state.doc.toString())),
    ];
    return new EditorView({ doc: initial, extensions, root, parent: root });
  });
  useEffect(() => {
    if (!host.current) return;
    // In a shadow root, CodeMirror needs no style element, which the content security policy would refuse.
    const view = create(host.current.shadowRoot ?? host.current.attachShadow({ mode: "open" }));
    return () => view.destroy();
  }, []);
  return <div ref={host} />;
}
