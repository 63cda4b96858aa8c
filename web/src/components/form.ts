// A small hook that holds the values of a form and binds them to inputs.

import { useState, type ChangeEvent } from "react";

/** The keys of `T` whose values have the type `Value`. */
type Keys<T, Value> = { [K in keyof T]: T[K] extends Value ? K : never }[keyof T];
type Field = HTMLInputElement | HTMLTextAreaElement | HTMLSelectElement;

export interface Form<T> {
  values: T;
  /** Deletes the saved draft. The current values stay. */
  forget: () => void;
  /** Replaces all values. */
  reset: (values: T) => void;
  /** Sets the value of one text field. */
  set: (key: Keys<T, string>, value: string) => void;
  /** Returns the props that bind a text input or a select to a value. */
  text: (key: Keys<T, string>) => { value: string; onChange: (event: ChangeEvent<Field>) => void };
  /** Returns the props that bind a checkbox to a value. */
  flag: (key: Keys<T, boolean>) => { checked: boolean; onChange: (event: ChangeEvent<HTMLInputElement>) => void };
}

/**
 * Holds the values of a form. With a `draftName`, the values are also saved in the tab's session
 * storage, so they survive navigation and reloads.
 */
export function useForm<T extends Record<string, string | boolean>>(initial: T, draftName = ""): Form<T> {
  const storageKey = `draft ${draftName}`;
  const [values, setState] = useState<T>(() => {
    const draft = JSON.parse(sessionStorage.getItem(storageKey) ?? "{}") as T;
    return { ...initial, ...draft };
  });
  const setValues = (next: T): void => {
    setState(next);
    if (draftName) sessionStorage.setItem(storageKey, JSON.stringify(next));
  };
  return {
    forget: () => sessionStorage.removeItem(storageKey),
    values,
    reset: setValues,
    set: (key, value) => setValues({ ...values, [key]: value }),
    text: (key) => ({ value: String(values[key]), onChange: (event) => setValues({ ...values, [key]: event.target.value }) }),
    flag: (key) => ({ checked: Boolean(values[key]), onChange: (event) => setValues({ ...values, [key]: event.target.checked }) }),
  };
}

/** The options of a select for a machine's role. */
export const ROLES = [
  { value: "worker", label: "Worker" },
  { value: "controlplane", label: "Control plane" },
];
