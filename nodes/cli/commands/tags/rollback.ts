import { InvalidArgumentError } from "commander";
import type { HistoryJson } from "../../../../shared/api/repositories.ts";
import { formatDuration } from "../../../../shared/format.ts";
import { type Digest, parseDigest } from "../../../../shared/oci/digest.ts";
import { isTag } from "../../../../shared/oci/reference.ts";
import { unconfirmedWarnings } from "../../../../shared/status/unconfirmed-text.ts";
import { byTag } from "../../../platform/registry-client/registry-client.ts";
import { RemoteError } from "../../../platform/registry-client/remote-error.ts";
import {
  type CliCommand,
  type HttpOptions,
  IDLE_MS_DEFAULT,
  type OutputOptions,
  withOutputOptions,
} from "../../options.ts";
import { findImageWithApi } from "../../remote/find-server.ts";
import { moveBack, movedTo } from "../../remote/move-back.ts";
import { findImage, nameWithDigest, type RegistryImage } from "../../remote/registry-image.ts";
import { CliError, EXIT, exitCodeOf, isUserError } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { shellWord } from "../../terminal/shell-word.ts";
import { safeText } from "../../terminal/table.ts";
import { historyText } from "./history-text.ts";

const DIGEST_OR_PREFIX = /^(?:sha\d+:)?[0-9a-f]{7,}$/;
/** A longer timer would fire at once. */
const TIMER_MS_MAX = 2 ** 31 - 1;

type RollbackOptions = OutputOptions & HttpOptions & { readonly to?: string; readonly force?: true };
type Run = {
  readonly text: string;
  readonly options: RollbackOptions;
  readonly session: Session;
  readonly deadline: AbortSignal;
  /** The last request that may have moved the tag. */
  sent: { readonly to: Digest | undefined } | undefined;
};

export function define(program: CliCommand, session: Session): void {
  withOutputOptions(program.command("rollback <image>"))
    .waitOptions("longest time for the whole command", IDLE_MS_DEFAULT)
    .description(
      "Point a tag back at the manifest that it had before, in all regions, or restore a removed tag. If the tag's last move already went back to an earlier image, it needs --to.",
    )
    .option(
      "--to <digest|tag>",
      "go to the image of another tag of the repository, or else to this digest, which may be short",
      targetArgument,
    )
    .option("--force", "move the tag although a gate blocks the image, or its layers cannot be reached")
    .examples([
      ["meridian rollback 127.0.0.1:5001/hello:stable", "undo the last move"],
      ["meridian rollback 127.0.0.1:5001/hello:stable --to v1.4", "go to the image of a release"],
      [
        "meridian rollback 127.0.0.1:5001/hello:stable --to sha256:…",
        "go further back, or choose one side of a conflict",
      ],
    ])
    .action(async (text: string, options: RollbackOptions) => {
      const deadline = AbortSignal.timeout(Math.min(options.timeout, TIMER_MS_MAX));
      const run: Run = { text, options, session, deadline, sent: undefined };
      await rollBack(run).catch((cause: unknown) => {
        throw explain(run, cause);
      });
    });
}

async function rollBack(run: Run): Promise<void> {
  const { text, options } = run;
  const session = { ...run.session, signal: AbortSignal.any([run.session.signal, run.deadline]) };
  const { client, image } = await findImageWithApi(text, options, session);
  if (!image.hasReference || image.reference.kind !== "tag") {
    const hint = "write NAME:TAG, and give a digest or another tag with --to";
    throw new CliError({ exitCode: EXIT.usage, what: "only a tag can be rolled back", where: text, hint });
  }
  const named = await findTarget(text, image, options, session);
  const params = { name: image.repo, tag: image.reference.tag };
  const onSend = (to: Digest | undefined): void => {
    run.sent = { to };
  };
  const onRepeat = (history: HistoryJson): void => session.err.write(historyText(history));
  const force = options.force === true;
  const value = await moveBack({ client, params, named, force, onSend, onRepeat }, session.signal);

  const name = nameWithDigest(image, parseDigest(value.to));
  note(session, options.quiet, describeMove(value.from, value.to));
  if (value.warning !== undefined) warn(session, safeText(value.warning));
  for (const warning of unconfirmedWarnings(value.unconfirmed)) warn(session, safeText(warning));
  await printResult(session, options.format, { value: { image: name, ...value }, text: `${name}\n` });
}

/** Returns the error to throw. Its hint names the target, because a plain repeat is refused once the tag has moved. */
function explain(run: Run, cause: unknown): unknown {
  const { text, options, session, deadline, sent } = run;
  const hint = sent && repeatHint(run, sent.to ?? movedTo(cause));
  if (session.signal.aborted) {
    if (hint !== undefined) warn(session, safeText(hint));
    return cause;
  }
  if (deadline.aborted) {
    const what = `the rollback did not finish within ${formatDuration(options.timeout)}`;
    const unsent = "the tag was not changed; try again, or raise --timeout";
    return new CliError({ exitCode: EXIT.timedOut, what, where: text, hint: hint ?? unsent, cause });
  }
  if (hint === undefined || !isUserError(cause)) return cause;
  const status = cause instanceof RemoteError ? cause.status : undefined;
  // A refusal has a hint of its own. A 429 may be the answer to a retry of a request that was applied.
  if (status !== undefined && status < 500 && status !== 412 && status !== 429) return cause;
  return new CliError({
    exitCode: exitCodeOf(cause),
    what: cause.message,
    where: cause.where,
    hint: status === 412 ? `see who has changed the tag: meridian history ${text}` : hint,
    cause,
  });
}

function repeatHint(run: Run, to: Digest | undefined): string {
  return to === undefined
    ? `the tag may have moved; see meridian history ${run.text}`
    : `the tag may have moved, so repeat it with its target: ${commandFor(run, to)}`;
}

function commandFor({ text, options: { force, plainHttp, caFile } }: Run, to: Digest): string {
  const flags = [
    force && "--force",
    plainHttp && "--plain-http",
    caFile !== undefined && `--ca-file ${shellWord(caFile)}`,
  ];
  return [`meridian rollback ${shellWord(text)} --to ${to}`, ...flags.filter(Boolean)].join(" ");
}

function describeMove(from: string | undefined, to: string): string {
  if (from === undefined) return "tag restored";
  return from === to ? "the tag keeps this image" : `rolled back from ${safeText(from)}`;
}

async function findTarget(
  text: string,
  { client, repo }: RegistryImage,
  options: RollbackOptions,
  session: Session,
): Promise<Digest | undefined> {
  const { to } = options;
  if (to === undefined) return undefined;
  if (isTag(to)) {
    if (!DIGEST_OR_PREFIX.test(to)) return (await client.resolve(repo, byTag(to), session.signal)).digest;
    // Commit hashes are common tags, and look like short digests.
    const tagged = await client.find(repo, byTag(to), session.signal);
    if (tagged !== undefined) return tagged.digest;
  }
  return (await findImage(`${text}@${to}`, options, session)).name.digest;
}

function targetArgument(text: string): string {
  if (DIGEST_OR_PREFIX.test(text) || isTag(text)) return text;
  throw new InvalidArgumentError("Write a digest, such as sha256:3f5a9c0e71b2, or a tag without its repository.");
}
