import { useState, type ChangeEvent } from "react";

type Keys<T, Value> = { [K in keyof T]: T[K] extends Value ? K : never }[keyof T];
type Field = HTMLInputElement | HTMLTextAreaElement | HTMLSelectElement;

export interface Form<T> {
  values: T;
  /** Returns the properties of an input. */
  text: (key: Keys<T, string>) => { value: string; onChange: (event: ChangeEvent<Field>) => void };
  /** Returns the properties of a checkbox. */
  flag: (key: Keys<T, boolean>) => { checked: boolean; onChange: (event: ChangeEvent<HTMLInputElement>) => void };
}

export function useForm<T extends Record<string, string | boolean>>(initial: T): Form<T> {
  const [values, setValues] = useState(initial);
  return {
    values,
    text: (key) => ({ value: String(values[key]), onChange: (event) => setValues({ ...values, [key]: event.target.value }) }),
    flag: (key) => ({ checked: Boolean(values[key]), onChange: (event) => setValues({ ...values, [key]: event.target.checked }) }),
  };
}

export const ROLES = [
  { value: "worker", label: "Worker" },
  { value: "controlplane", label: "Control plane" },
];
