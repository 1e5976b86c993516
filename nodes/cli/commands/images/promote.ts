import { setTimeout as sleep } from "node:timers/promises";
import { formatDuration, safeText } from "../../../../shared/format.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import { isTag } from "../../../../shared/oci/reference.ts";
import { RepositoryCopy } from "../../copy/repository-copy.ts";
import {
  type CliCommand,
  type HttpOptions,
  IDLE_MS_DEFAULT,
  type OutputOptions,
  withOutputOptions,
} from "../../options.ts";
import { httpClientFor } from "../../remote/connect.ts";
import { type GateDecision, readGateDecision } from "../../remote/gate-decision.ts";
import {
  findImage,
  imageIn,
  nameWithDigest,
  type RegistryImage,
  readFromRegistry,
} from "../../remote/registry-image.ts";
import { hasSetNoTag, withRetryHint } from "../../remote/retry-hint.ts";
import { WrittenVersions } from "../../remote/written-versions.ts";
import { CliError, EXIT, ignoreErrors, usageError } from "../../terminal/cli-error.ts";
import { note, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { printTransferred } from "./print-transferred.ts";

const SCAN_WAIT_MS_DEFAULT = 10 * 60_000;
const POLL_PERIOD_MS = 500;

type Options = OutputOptions & HttpOptions;

export function define(program: CliCommand, session: Session): void {
  withOutputOptions(program.command("promote <source> <target>"))
    .description(
      "Copy an image with its signatures, then set the target's tag if its security policy admits the image.",
    )
    .waitOptions("longest time to wait for a pending scan", SCAN_WAIT_MS_DEFAULT)
    .examples([["meridian promote staging/app:build-17 prod/app:v1", "exits with 4 if the policy blocks it"]])
    .action(async (sourceName: string, targetName: string, options: Options) => {
      if (isTag(targetName)) {
        const hint = `write REPOSITORY:${targetName}, or ${targetName}:TAG if that is the repository`;
        throw usageError("the target needs a repository and a tag", hint);
      }
      const { signal } = session;
      const http = httpClientFor({ ...options, timeout: IDLE_MS_DEFAULT }, session);
      const source = await findImage(sourceName, options, session, http);
      const written = new WrittenVersions(http);
      const target = await findImage(targetName, options, session, written);
      if (!target.hasReference || target.reference.kind !== "tag") {
        throw usageError("the target needs a tag, and no digest", `write ${target.client.address}/${target.repo}:TAG`);
      }

      const copy = new RepositoryCopy(source, target, { ...options, referrers: true }, session);
      await awaitScanAtSource(source, options, session);
      const reader = await readFromRegistry(source, signal);
      const { root } = reader;
      const readGate = async () => await readGateDecision(target, root.digest, signal, { minVersion: written.token() });
      const repeat = `to repeat it with the same image: meridian promote ${nameWithDigest(source, root.digest)} ${targetName}`;
      const hint = (detail: unknown): string => (hasSetNoTag(detail) ? repeat : `the tag may have moved; ${repeat}`);
      const copied = await copy.copyImage(reader, target, async (setTag) => {
        note(session, options.quiet, `referrers: ${copy.referrers.copied} copied`);
        const gate = await pollWhile(readGate, "isScanPending", options, session);
        expectScanned(gate, target, options);
        expectAdmitted(gate, target, root.digest, session);
        await withRetryHint(hint, setTag());
      });
      const transferred = { ...copied, referrers: copy.referrers };
      await printTransferred(session, options, { target, root, transferred });
    });
}

/** The source's gate may hold the image back for longer than a read is retried. Any other problem shows in that read. */
async function awaitScanAtSource(source: RegistryImage, options: Options, session: Session): Promise<void> {
  const { client, repo, reference } = source;
  const readGate = async (): Promise<GateDecision | undefined> => {
    const found = await client.find(repo, reference, session.signal);
    return found && (await readGateDecision(source, found.digest, session.signal, { attemptsMax: 1 }));
  };
  const readIfPossible = async () => await ignoreErrors(Object.values(EXIT), readGate());
  expectScanned(await pollWhile(readIfPossible, "isWaiting", options, session), source, options);
}

/** Waits for a scan. A gate that admits unscanned images would block the tag as soon as the result arrives. */
async function pollWhile(
  readGate: () => Promise<GateDecision | undefined>,
  state: "isScanPending" | "isWaiting",
  options: Options,
  session: Session,
) {
  const { signal } = session;
  const endMs = performance.now() + options.timeout;
  let gate = await readGate();
  if (gate?.[state] === true) note(session, options.quiet, "waiting for the scan");
  while (gate?.[state] === true && performance.now() < endMs) {
    await sleep(POLL_PERIOD_MS, undefined, { signal });
    gate = await readGate();
  }
  return gate;
}

function expectScanned(gate: GateDecision | undefined, image: RegistryImage, { timeout }: Options): void {
  if (gate?.isWaiting !== true) return;
  throw new CliError({
    exitCode: EXIT.timedOut,
    what: `the scan has not finished after ${formatDuration(timeout)}, and pulls wait for it; the tag was not changed`,
    where: image.fullName,
    hint: "it goes on: run this again, or raise --timeout",
  });
}

function expectAdmitted(gate: GateDecision | undefined, target: RegistryImage, digest: Digest, session: Session): void {
  if (gate === undefined) return warn(session, `${target.host} is not Meridian, so no security policy was checked`);
  if (gate.isScanPending) warn(session, "the scan has not finished, so the image is judged as unscanned");
  if (gate.warning !== undefined) warn(session, gate.warning);
  if (!gate.blocked) return;
  throw new CliError({
    exitCode: EXIT.denied,
    what: `${safeText(gate.reason ?? "blocked by the security policy")}; the tag was not changed`,
    where: target.fullName,
    hint: `sign or fix the image, and promote it again; meridian scan ${imageIn(target, { digest }).fullName} shows its findings`,
  });
}
