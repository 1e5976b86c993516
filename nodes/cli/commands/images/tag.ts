import { formatImageName } from "../../../../shared/oci/image-name.ts";
import { isTag, type Tag } from "../../../../shared/oci/reference.ts";
import { byTag } from "../../../platform/registry-client/registry-client.ts";
import { type CliCommand, type HttpOptions, httpCommand, type OutputOptions } from "../../options.ts";
import { readGateDecision } from "../../remote/gate-decision.ts";
import { findImage } from "../../remote/registry-image.ts";
import { hasSetNoTag, withRetryHint } from "../../remote/retry-hint.ts";
import { EXIT, ignoreErrors, usageError } from "../../terminal/cli-error.ts";
import { printResult, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { safeText } from "../../terminal/table.ts";

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "tag <image> <tags...>")
    .description("Add tags to an image, in its own repository.")
    .examples([["meridian tag 127.0.0.1:5001/hello:v1 stable latest", "moves them if they exist"]])
    .action(async (text: string, words: readonly string[], options: OutputOptions & HttpOptions) => {
      const tags = words.map(parseTagWord);
      const found = await findImage(text, options, session);
      const { client, repo, reference, name } = found;
      const manifest = await client.manifest(repo, reference, session.signal);
      const source = formatImageName({ ...name, tag: undefined, digest: manifest.digest });
      const repeat = `to repeat it with the same image: meridian tag ${source} ${tags.join(" ")}`;
      for (const [index, tag] of tags.entries()) {
        const hint = (detail: unknown): string =>
          index === 0 && hasSetNoTag(detail) ? repeat : `some tags may have moved; ${repeat}`;
        await withRetryHint(hint, client.putManifest(repo, byTag(tag), manifest, session.signal));
      }

      const images = tags.map((tag) => formatImageName({ ...name, tag, digest: manifest.digest }));
      const value = { digest: manifest.digest, images };
      await printResult(session, options.format, { value, text: images.map((image) => `${image}\n`).join("") });
      const decision = readGateDecision(found, manifest.digest, session.signal, { attemptsMax: 1 });
      const gate = await ignoreErrors(Object.values(EXIT), decision);
      const names = tags.map((tag) => `${repo}:${tag}`).join(", ");
      if (gate?.reason !== undefined) warn(session, safeText(`pulls of ${names} fail: ${gate.reason}`));
    });
}

function parseTagWord(word: string): Tag {
  if (isTag(word)) return word;
  throw usageError(
    `${JSON.stringify(word)} is not a tag`,
    "a tag has at most 128 letters, digits, _ . or -; give the repository in the first argument only",
  );
}
