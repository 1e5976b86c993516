import { AttachmentCopy, targetIn } from "../../copy/attachment-copy.ts";
import { attachmentsOf } from "../../copy/attachments.ts";
import { copyWithAttachments } from "../../copy/copy-with-attachments.ts";
import type { ImageReader } from "../../images/image.ts";
import { forPlatform } from "../../images/platform.ts";
import { openImage } from "../../images/read/open-image.ts";
import { sampleImage } from "../../images/sample-image.ts";
import { parseSourceName } from "../../images/source-name.ts";
import { type CliCommand, type HttpOptions, httpCommand, type OutputOptions } from "../../options.ts";
import { attachmentsInRegistry, findImage, type RegistryImage, writeToRegistry } from "../../remote/registry-image.ts";
import { warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { noteReferrers, printTransferred } from "./print-transferred.ts";

type PushOptions = OutputOptions & HttpOptions & { readonly platform?: string; readonly referrers?: true };

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "push <source> <image>")
    .description(
      "Push an image, and print its exact name. SOURCE is a path, oci:DIR, oci-archive:FILE, docker-archive:FILE, - for standard input, or sample:NAME. Archives may be compressed with gzip or zstd.",
    )
    .option("--platform <os/arch>", "only this platform of a multi-platform image")
    .option("--referrers", "also push signatures, SBOMs and other attachments, including cosign's tags")
    .examples([
      ["meridian push sample:hello 127.0.0.1:5001/hello:v1", "made in memory, for two platforms"],
      ["meridian push sample:big:64MiB 127.0.0.1:5001/big:v1", "with a layer of that size"],
      ["meridian push oci:./app 127.0.0.1:5001/shop/api:1.9", "a directory in OCI layout; oci:./app:NAME picks one"],
      ["meridian push --referrers oci:./app 127.0.0.1:5001/shop/api:1.9", "with the signatures in that layout"],
      ["meridian push docker-archive:app.tar 127.0.0.1:5001/app:1", "what docker save wrote"],
      ["docker save app:1 | meridian push - 127.0.0.1:5001/app:1", "the same, from a pipe"],
    ])
    .action(async (source: string, image: string, options: PushOptions) => {
      const target = await findImage(image, options, session);
      const reader = await openSource(source, options, session);
      try {
        const inLayout = attachmentCopyOf({ name: source, reader }, target, options, session);
        const attachments = options.referrers === true ? inLayout : undefined;
        const copy = { image: reader, writer: writeToRegistry(target), attachments, quiet: options.quiet };
        const pushed = await copyWithAttachments(copy, session);
        if (options.referrers !== true) await inLayout?.countLeftOf(reader);
        const referrers = inLayout?.counts ?? { copied: 0, left: 0 };
        const transferred = { ...pushed, referrers };
        noteReferrers(session, options, referrers);
        await printTransferred(session, options, { target, root: reader.root, transferred });
      } finally {
        await reader.close();
      }
    });
}

/** Returns `undefined` unless the source is an OCI layout, which alone can hold attachments. */
function attachmentCopyOf(
  { name, reader }: { readonly name: string; readonly reader: ImageReader },
  target: RegistryImage,
  { quiet }: PushOptions,
  session: Session,
): AttachmentCopy | undefined {
  const { signal } = session;
  const layout = reader.attachments;
  if (layout === undefined) return undefined;
  return new AttachmentCopy(
    { name, byDigest: layout.byDigest, attachmentsOf: async (image) => await attachmentsOf(layout, image, signal) },
    targetIn(attachmentsInRegistry(target, signal), quiet, session),
    session,
  );
}

async function openSource(text: string, { platform }: PushOptions, session: Session): Promise<ImageReader> {
  const { input, signal } = session;
  const source = parseSourceName(text);
  if (source.kind === "sample") {
    return await forPlatform(await sampleImage(source.name, source.paddingBytes), platform, signal);
  }
  return await openImage(source, { input, signal, platform, onWarning: (line) => warn(session, line) });
}
