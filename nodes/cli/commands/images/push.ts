import type { ImageReader } from "../../images/image.ts";
import { forPlatform } from "../../images/platform.ts";
import { openImage } from "../../images/read/open-image.ts";
import { sampleImage } from "../../images/sample-image.ts";
import { parseSourceName } from "../../images/source-name.ts";
import { transferImage } from "../../images/transfer.ts";
import { type CliCommand, type HttpOptions, httpCommand, type OutputOptions } from "../../options.ts";
import { findImage, writeToRegistry } from "../../remote/registry-image.ts";
import { warn } from "../../terminal/output.ts";
import { createProgress } from "../../terminal/progress.ts";
import type { Session } from "../../terminal/session.ts";
import { printTransferred } from "./print-transferred.ts";

type PushOptions = OutputOptions & HttpOptions & { readonly platform?: string };

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "push <source> <image>")
    .description(
      "Push an image, and print its exact name. SOURCE is a path, oci:DIR, oci-archive:FILE, docker-archive:FILE, - for standard input, or sample:NAME. Archives may be compressed with gzip or zstd.",
    )
    .option("--platform <os/arch>", "only this platform of a multi-platform image")
    .examples([
      ["meridian push sample:hello 127.0.0.1:5001/hello:v1", "made in memory, for two platforms"],
      ["meridian push sample:big:64MiB 127.0.0.1:5001/big:v1", "with a layer of that size"],
      ["meridian push oci:./app 127.0.0.1:5001/shop/api:1.9", "a directory in OCI layout; oci:./app:NAME picks one"],
      ["meridian push docker-archive:app.tar 127.0.0.1:5001/app:1", "what docker save wrote"],
      ["docker save app:1 | meridian push - 127.0.0.1:5001/app:1", "the same, from a pipe"],
    ])
    .action(async (source: string, image: string, options: PushOptions) => {
      const target = await findImage(image, options, session);
      const reader = await openSource(source, options, session);
      try {
        const progress = createProgress(session, options.quiet);
        const transferred = await transferImage(reader, writeToRegistry(target), progress, session.signal);
        await printTransferred(session, options, { target, root: reader.root, transferred });
      } finally {
        await reader.close();
      }
    });
}

async function openSource(text: string, { platform }: PushOptions, session: Session): Promise<ImageReader> {
  const { input, signal } = session;
  const source = parseSourceName(text);
  if (source.kind === "sample") {
    return await forPlatform(await sampleImage(source.name, source.paddingBytes), platform, signal);
  }
  return await openImage(source, { input, signal, platform, onWarning: (line) => warn(session, line) });
}
