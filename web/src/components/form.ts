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

/** With the name of a `draft`, the values stay in this tab, also across a reload. */
export function useForm<T extends Record<string, string | boolean>>(initial: T, draft = ""): Form<T> {
  const [values, setState] = useState<T>(() => ({ ...initial, ...(JSON.parse(sessionStorage.getItem(`draft ${draft}`) ?? "{}") as T) }));
  const setValues = (next: T): void => {
    setState(next);
    if (draft) sessionStorage.setItem(`draft ${draft}`, JSON.stringify(next));
  };
  return {
    forget: () => sessionStorage.removeItem(`draft ${draft}`),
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
