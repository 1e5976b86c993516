/** Decides which recorded file an access file continues, and refuses to guess. */
import { basename } from "node:path";
import { type PlanInput, possibleFormerNames } from "../../../shared/access-file/plan.ts";
import { safeText } from "../../../shared/format.ts";
import { CliError, EXIT, usageError } from "../terminal/cli-error.ts";
import { warn } from "../terminal/output.ts";
import type { Session } from "../terminal/session.ts";
import { withoutExtension } from "./access-file.ts";

export type IdentityOptions = { readonly replaces?: string; readonly new?: true };

/**
 * Returns the recorded name that `--replaces` means. A job keeps its options for later runs, so a former name without
 * a record is no mistake once the file has its own, or while the cluster has none at all.
 * @throws {CliError}
 */
export function replacedName(
  { name, records, robots }: Pick<PlanInput, "name" | "records" | "robots">,
  { replaces }: IdentityOptions,
  session: Session,
): string | undefined {
  if (replaces === undefined) return undefined;
  if (name === undefined) throw usageError("--replaces needs a file with a name", "add a line such as name: platform");
  const known = new Set([...records.map((record) => record.name), ...robots.records.map(({ file }) => file)]);
  const meant = [withoutExtension(replaces), withoutExtension(basename(replaces))];
  const former = meant.find((one) => one !== name && known.has(one));
  if (former !== undefined) return former;
  if (meant.includes(name)) throw usageError("--replaces names this file itself", "give the name that it had before");

  const what = safeText(`the cluster has no record of a file ${JSON.stringify(replaces)}`);
  if (known.size > 0 && !known.has(name)) {
    const hint = safeText(`it knows ${quoted([...known].toSorted())}`);
    throw new CliError({ exitCode: EXIT.notFound, what: `${what}; nothing was changed`, hint });
  }
  warn(session, `${what}, so --replaces changes nothing`);
  return undefined;
}

/** @throws {CliError} if the file may be a recorded one under a new name, and no option says whether it is. */
export function expectKnownIdentity(source: string, input: PlanInput, options: IdentityOptions): void {
  const candidates = options.new === true || input.replaces !== undefined ? [] : possibleFormerNames(input);
  const [first] = candidates;
  if (first === undefined) return;
  const former = candidates.length === 1 ? JSON.stringify(first) : "OLD";
  throw new CliError({
    exitCode: EXIT.conflict,
    what: safeText(
      `${source} has the new name ${JSON.stringify(input.name)}, and shares entries with ${quoted(candidates)}; nothing was changed`,
    ),
    hint: safeText(`add --replaces ${former} if the file was renamed, or --new if both files stay in use`),
  });
}

function quoted(names: readonly string[]): string {
  return names.map((name) => JSON.stringify(name)).join(", ");
}
