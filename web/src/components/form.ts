import { useState, type ChangeEvent } from "react";

type Keys<T, Value> = { [K in keyof T]: T[K] extends Value ? K : never }[keyof T];
type Field = HTMLInputElement | HTMLTextAreaElement | HTMLSelectElement;

export interface Form<T> {
  values: T;
  /** Drops the draft. */
  forget: () => void;
  /** Replaces all values. */
  reset: (values: T) => void;
  /** Fills in a text. */
  set: (key: Keys<T, string>, value: string) => void;
  /** Returns the properties of an input. */
  text: (key: Keys<T, string>) => { value: string; onChange: (event: ChangeEvent<Field>) => void };
  /** Returns the properties of a checkbox. */
  flag: (key: Keys<T, boolean>) => { checked: boolean; onChange: (event: ChangeEvent<HTMLInputElement>) => void };
}

const drafts = new Map<string, unknown>();

/** With the name of a `draft`, the values stay while the person looks at other views. */
export function useForm<T extends Record<string, string | boolean>>(initial: T, draft = ""): Form<T> {
  const [values, setState] = useState((drafts.get(draft) as T | undefined) ?? initial);
  const setValues = (next: T): void => {
    if (draft) drafts.set(draft, next);
    setState(next);
  };
  return {
    forget: () => void drafts.delete(draft),
    values,
    reset: setValues,
    set: (key, value) => setValues({ ...values, [key]: value }),
    text: (key) => ({ value: String(values[key]), onChange: (event) => setValues({ ...values, [key]: event.target.value }) }),
    flag: (key) => ({ checked: Boolean(values[key]), onChange: (event) => setValues({ ...values, [key]: event.target.checked }) }),
  };
}

export const ROLES = [
  { value: "worker", label: "Worker" },
  { value: "controlplane", label: "Control plane" },
];
