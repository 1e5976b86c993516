import { parseDigest } from "../../../../shared/oci/digest.ts";
import { type CliCommand, type HttpOptions, httpCommand, type OutputOptions } from "../../options.ts";
import { findImage, nameWithDigest } from "../../remote/registry-image.ts";
import { printResult, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { safeText } from "../../terminal/table.ts";
import { moveAt, parseTime } from "../tags/digest-at.ts";

type DigestOptions = OutputOptions & HttpOptions & { readonly at?: number };

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "digest <image>")
    .description("Print the digest that a tag points to in the image's registry.")
    .option("--at <time>", "at a past time: RFC 3339 (UTC without a zone), or a duration before now", parseTime)
    .examples([
      ["meridian digest 127.0.0.1:5001/hello:v1", "sha256:…"],
      ["meridian digest 127.0.0.1:5003/hello:v1", "the same, once the push has reached ap"],
      ["meridian digest 127.0.0.1:5001/hello:v1 --at 2h", "two hours ago, from the tag's history"],
    ])
    .action(async (text: string, options: DigestOptions) => {
      if (options.at !== undefined) return await printPast(text, options.at, options, session);
      const image = await findImage(text, options, session);
      const { digest, mediaType, size } = await image.client.resolve(
        image.repo,
        image.reference,
        session.signal,
        "read",
      );
      const value = { image: nameWithDigest(image, digest), digest, mediaType, size };
      await printResult(session, options.format, { value, text: `${digest}\n` });
    });
}

async function printPast(text: string, atMs: number, options: DigestOptions, session: Session): Promise<void> {
  // Loaded here, because the schemas of the management API would add a third to every other call.
  const { findImageWithApi } = await import("../../remote/find-server.ts");
  const { notATagError } = await import("./history.ts");
  const { client, image } = await findImageWithApi(text, options, session);
  if (image.reference.kind !== "tag") throw notATagError(image.fullName);
  const move = moveAt(await client.history(image.repo, image.reference.tag, session.signal), atMs);
  const digest = parseDigest(move.to);
  if (move.outcome === "conflict-lost") {
    warn(session, `this move, made in ${safeText(move.region)}, lost a conflict; other regions may not have served it`);
  }
  await printResult(session, options.format, {
    value: { image: nameWithDigest(image, digest), digest, move },
    text: `${digest}\n`,
  });
}
