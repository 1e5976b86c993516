import { InvalidArgumentError } from "commander";
import { TAGS_API } from "../../../../shared/api/tags.ts";
import { isJsonObject } from "../../../../shared/encoding/json.ts";
import { type Digest, parseDigest } from "../../../../shared/oci/digest.ts";
import { isTag } from "../../../../shared/oci/reference.ts";
import { byTag } from "../../../platform/registry-client/registry-client.ts";
import { type CliCommand, type HttpOptions, httpCommand, type OutputOptions } from "../../options.ts";
import { findImageWithApi } from "../../remote/find-server.ts";
import { findImage, nameWithDigest, type RegistryImage } from "../../remote/registry-image.ts";
import { withRetryHint } from "../../remote/retry-hint.ts";
import { CliError, EXIT, hasExitCode } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { safeText } from "../../terminal/table.ts";

const DIGEST_OR_PREFIX = /^(?:sha\d+:)?[0-9a-f]{7,}$/;

type RollbackOptions = OutputOptions & HttpOptions & { readonly to?: string };

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "rollback <image>")
    .description(
      "Point a tag back at the manifest that it had before, in all regions, or restore a removed tag. A second rollback undoes the first.",
    )
    .option(
      "--to <digest|tag>",
      "go to this manifest, or to that of another tag of the repository; 7 or more hex digits are read as a short digest",
      targetArgument,
    )
    .examples([
      ["meridian rollback 127.0.0.1:5001/hello:stable", "undo the last move"],
      ["meridian rollback 127.0.0.1:5001/hello:stable --to v1.4", "go to the image of a release"],
      [
        "meridian rollback 127.0.0.1:5001/hello:stable --to sha256:…",
        "go further back, or choose one side of a conflict",
      ],
    ])
    .action(async (text: string, options: RollbackOptions) => {
      const { client, image } = await findImageWithApi(text, options, session);
      if (!image.hasReference || image.reference.kind !== "tag") {
        const hint = "write NAME:TAG, and give a digest or another tag with --to";
        throw new CliError({ exitCode: EXIT.usage, what: "only a tag can be rolled back", where: text, hint });
      }
      const to = await findTarget(text, image, options, session);
      const params = { name: image.repo, tag: image.reference.tag };
      // Never retry: after a write concern timeout (503) the rollback has applied, and a second would undo it.
      const call = { params, json: { to }, attemptsMax: 1, isAtMostOnce: to === undefined };
      const request = client.request(TAGS_API.rollback, call, session.signal);
      const value = await withRetryHint((detail) => retryHint(text, to ?? movedTo(detail)), request);
      const name = nameWithDigest(image, parseDigest(value.to));
      note(session, options.quiet, describeMove(value.from, value.to));
      if (value.warning !== undefined) warn(session, safeText(value.warning));
      await printResult(session, options.format, { value: { image: name, ...value }, text: `${name}\n` });
    });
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
  if (isTag(to) && !DIGEST_OR_PREFIX.test(to)) return (await client.resolve(repo, byTag(to), session.signal)).digest;
  try {
    return (await findImage(`${text}@${to}`, options, session)).name.digest;
  } catch (cause) {
    if (!hasExitCode(cause, EXIT.notFound) || !isTag(to)) throw cause;
    const tagged = await client.find(repo, byTag(to), session.signal);
    if (tagged === undefined) throw cause;
    const hint = `${to} was read as a digest; for the image of the tag ${to}, write --to ${tagged.digest}`;
    throw new CliError({ exitCode: EXIT.notFound, what: cause.message, where: text, hint });
  }
}

/** Reads the tag's new digest from a write concern error, the only error with these fields. */
function movedTo(detail: unknown): string | undefined {
  return isJsonObject(detail) && "required" in detail ? String(detail["digest"]) : undefined;
}

function retryHint(image: string, target: string | undefined): string {
  return target === undefined
    ? `the tag may have moved, and another rollback would undo that; go on only with --to, after meridian history ${image}`
    : `a rollback without --to could undo this one; this is safe to repeat: meridian rollback ${image} --to ${target}`;
}

function targetArgument(text: string): string {
  if (DIGEST_OR_PREFIX.test(text) || isTag(text)) return text;
  throw new InvalidArgumentError("Write a digest, such as sha256:3f5a9c0e71b2, or a tag without its repository.");
}
