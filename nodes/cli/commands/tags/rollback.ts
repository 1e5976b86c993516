import { InvalidArgumentError } from "commander";
import { TAGS_API } from "../../../../shared/api/tags.ts";
import { isJsonObject } from "../../../../shared/encoding/json.ts";
import { parseDigest } from "../../../../shared/oci/digest.ts";
import { type CliCommand, type HttpOptions, httpCommand, type OutputOptions } from "../../options.ts";
import { findImageWithApi } from "../../remote/find-server.ts";
import { findImage, nameWithDigest } from "../../remote/registry-image.ts";
import { withRetryHint } from "../../remote/retry-hint.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { safeText } from "../../terminal/table.ts";

type RollbackOptions = OutputOptions & HttpOptions & { readonly to?: string };

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "rollback <image>")
    .description(
      "Point a tag back at the manifest that it had before, in all regions, or restore a removed tag. A second rollback undoes the first.",
    )
    .option("--to <digest>", "go to this manifest; the short form that meridian history prints will do", digestArgument)
    .examples([
      ["meridian rollback 127.0.0.1:5001/hello:stable", "undo the last move"],
      [
        "meridian rollback 127.0.0.1:5001/hello:stable --to sha256:…",
        "go further back, or choose one side of a conflict",
      ],
    ])
    .action(async (text: string, options: RollbackOptions) => {
      const { client, image } = await findImageWithApi(text, options, session);
      if (!image.hasReference || image.reference.kind !== "tag") {
        const hint = "write NAME:TAG, and give a digest with --to";
        throw new CliError({ exitCode: EXIT.usage, what: "only a tag can be rolled back", where: text, hint });
      }
      const to =
        options.to === undefined ? undefined : (await findImage(`${text}@${options.to}`, options, session)).name.digest;
      const params = { name: image.repo, tag: image.reference.tag };
      // Never retry: after a write concern timeout (503) the rollback has applied, and a second would undo it.
      const call = { params, json: { to }, attemptsMax: 1, isAtMostOnce: to === undefined };
      const request = client.request(TAGS_API.rollback, call, session.signal);
      const value = await withRetryHint((detail) => retryHint(text, to ?? movedTo(detail)), request);
      const name = nameWithDigest(image, parseDigest(value.to));
      note(
        session,
        options.quiet,
        value.from === undefined ? "tag restored" : `rolled back from ${safeText(value.from)}`,
      );
      if (value.warning !== undefined) warn(session, safeText(value.warning));
      await printResult(session, options.format, { value: { image: name, ...value }, text: `${name}\n` });
    });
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

function digestArgument(text: string): string {
  if (/^(?:sha\d+:)?[0-9a-f]{7,}$/.test(text)) return text;
  throw new InvalidArgumentError("Write a digest, such as sha256:3f5a9c0e71b2.");
}
