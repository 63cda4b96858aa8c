// Picks the last errors of Talos's controllers from their log, where each retry adds more lines.

import { useMemo, type ReactNode } from "react";
import { Preformatted } from "../../components/Details";
import { Section } from "../../components/Page";

/** Matches a failure in Talos's log: the time, the level, the message and a JSON object. */
const FAILURE = /^(\S+) \S+ controller failed \{.*?"controller": "([^"]+)".*?"error": "((?:[^"\\]|\\.)*)/;
/** The JSON escapes that are decoded. All others stay, so that no hidden character is shown. */
const ESCAPES: Record<string, string> = { '\\"': '"', "\\\\": "\\", "\\n": "\n", "\\t": "  " };

interface ControllerError {
  time: string;
  controller: string;
  error: string;
}

/** Shows the last error of each of `controllers`. Without any, shows the last error in the log. */
export function LastErrors({ lines, controllers }: { lines: string[]; controllers: string[] }): ReactNode {
  const errors = useMemo(() => lines.flatMap((line) => parseError(line) ?? []), [lines]);
  const shown =
    controllers.length > 0
      ? controllers.flatMap((name) => errors.findLast(({ controller }) => controller === name) ?? [])
      : errors.slice(-1);
  return shown.map(({ time, controller, error }) => (
    <Section key={controller} title={`Last error of ${controller}`}>
      <Preformatted label="Last error" text={`${time}\n${error}`} />
    </Section>
  ));
}

function parseError(line: string): ControllerError | undefined {
  const [, time, controller, error] = FAILURE.exec(line) ?? [];
  if (!time || !controller || !error) return undefined;
  return { time, controller, error: error.replace(/\\./g, (escape) => ESCAPES[escape] ?? escape).trim() };
}
