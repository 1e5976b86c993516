import { safeText } from "../../../../shared/format.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import { RepositoryCopy } from "../../copy/repository-copy.ts";
import { type CliCommand, type HttpOptions, httpCommand, type OutputOptions } from "../../options.ts";
import { httpClientFor } from "../../remote/connect.ts";
import { readGateDecision } from "../../remote/gate-decision.ts";
import {
  findImage,
  imageIn,
  nameWithDigest,
  type RegistryImage,
  readFromRegistry,
  writeToRegistry,
} from "../../remote/registry-image.ts";
import { withRetryHint } from "../../remote/retry-hint.ts";
import { CliError, EXIT, usageError } from "../../terminal/cli-error.ts";
import { note, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { printTransferred } from "./print-transferred.ts";

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "promote <source> <target>")
    .description(
      "Copy an image with its signatures, then set the target's tag if its security policy admits the image.",
    )
    .examples([["meridian promote staging/app:build-17 prod/app:v1", "exits with 4 if the policy blocks it"]])
    .action(async (sourceName: string, targetName: string, options: OutputOptions & HttpOptions) => {
      const { signal } = session;
      const http = httpClientFor(options, session);
      const source = await findImage(sourceName, options, session, http);
      const target = await findImage(targetName, options, session, http);
      if (!target.hasReference || target.reference.kind !== "tag") {
        throw usageError("the target needs a tag, and no digest", `write ${target.client.address}/${target.repo}:TAG`);
      }

      const copy = new RepositoryCopy(source, target, { ...options, referrers: true }, session);
      const reader = await readFromRegistry(source, signal);
      const { root } = reader;
      const copied = await copy.copyImage(reader, imageIn(target, { digest: root.digest }));
      const transferred = { ...copied, referrers: copy.referrers };
      note(session, options.quiet, `referrers: ${copy.referrers.copied} copied`);

      await expectAdmitted(target, root.digest, session);

      const hint = `the tag may have moved; to repeat it with the same image: meridian promote ${nameWithDigest(source, root.digest)} ${targetName}`;
      await withRetryHint(hint, writeToRegistry(target).name(root, signal));
      await printTransferred(session, options, { target, root, transferred });
    });
}

async function expectAdmitted(target: RegistryImage, digest: Digest, session: Session): Promise<void> {
  const gate = await readGateDecision(target, digest, session.signal);
  if (gate === undefined) return warn(session, `${target.host} is not Meridian, so no security policy was checked`);
  if (gate.warning !== undefined) warn(session, gate.warning);
  if (!gate.blocked) return;
  throw new CliError({
    exitCode: EXIT.denied,
    what: `${safeText(gate.reason ?? "blocked by the security policy")}; the tag was not changed`,
    where: target.fullName,
    hint: `sign or fix the image, and promote it again; meridian scan ${imageIn(target, { digest }).fullName} waits for its scan`,
  });
}
