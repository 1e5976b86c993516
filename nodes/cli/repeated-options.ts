import { isDeepStrictEqual } from "node:util";
import type { CliCommand } from "./options.ts";
import { warn } from "./terminal/output.ts";
import type { Session } from "./terminal/session.ts";

/** Makes `command` and its subcommands warn when a repeated option replaces its earlier value. Call it before parsing. */
export function warnOfRepeatedOptions(command: CliCommand, session: Session): void {
  for (const option of command.options.filter(({ required, optional }) => required || optional)) {
    let earlier: unknown;
    let hasWarned = false;
    command.on(`option:${option.name()}`, () => {
      const value: unknown = command.getOptionValue(option.attributeName());
      if (earlier !== undefined && !hasWarned && !isAppended(earlier, value)) {
        // The values are not shown, because one may be a secret.
        warn(session, `--${option.name()} is given more than once, and only the last one counts`);
        hasWarned = true;
      }
      earlier = value;
    });
  }
  for (const subcommand of command.commands) warnOfRepeatedOptions(subcommand, session);
}

function isAppended(earlier: unknown, value: unknown): boolean {
  return Array.isArray(earlier) && Array.isArray(value) && isDeepStrictEqual(earlier, value.slice(0, earlier.length));
}
