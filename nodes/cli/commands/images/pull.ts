import type { Command } from "commander";
import { formatPlatform } from "../../../../shared/oci/descriptor.ts";
import { formatImageName } from "../../../../shared/oci/image-name.ts";
import { platformDistance } from "../../../../shared/oci/platform-match.ts";
import type { ImageReader, ImageWriter } from "../../images/image.ts";
import { configuredPlatform, forPlatform, ownPlatform, parsePlatform } from "../../images/platform.ts";
import { type FilePlace, parseTargetName } from "../../images/source-name.ts";
import { transferImage } from "../../images/transfer.ts";
import { createArchive } from "../../images/write/archive-writer.ts";
import { createOciLayout } from "../../images/write/layout-writer.ts";
import { examples, type OutputOptions, type WireOptions, withOutputOptions, withWireOptions } from "../../options.ts";
import { exactName, findImage, type RegistryImage, readFromRegistry } from "../../remote/registry-image.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import { createProgress } from "../../terminal/progress.ts";
import type { Session } from "../../terminal/session.ts";
import { noteExternal } from "./print-transferred.ts";

type PullOptions = OutputOptions & WireOptions & { readonly platform?: string };

export function define(program: Command, session: Session): void {
  withWireOptions(withOutputOptions(program.command("pull").argument("<image>").argument("<target>")))
    .description("Pull an image to TARGET: oci:DIR, oci-archive:FILE, or docker-archive:FILE for docker load.")
    .option(
      "--platform <os/arch>",
      "only this platform of a multi-platform image; default for a Docker archive: this machine's",
    )
    .addHelpText(
      "after",
      examples([
        ["meridian pull 127.0.0.1:5003/hello:v1 oci:./hello", "all of it; a second pull adds what is new"],
        ["meridian pull 127.0.0.1:5003/hello:v1 docker-archive:hello.tar", "then: docker load -i hello.tar"],
        ["meridian pull --platform linux/arm64 127.0.0.1:5003/hello:v1 oci:./arm", "one platform only"],
      ]),
    )
    .action(async (image: string, target: string, options: PullOptions) => {
      await pull(await findImage(image, options, session), parseTargetName(target), options, session);
    });
}

async function pull(source: RegistryImage, place: FilePlace, options: PullOptions, session: Session): Promise<void> {
  const { signal } = session;
  const whole = await readFromRegistry(source, signal);
  const isForThisMachine = place.kind === "docker-archive" && options.platform === undefined;
  const reader = isForThisMachine
    ? await forThisMachine(whole, options, session)
    : await forPlatform(whole, options.platform, signal);

  const writer = await openTarget(place, source);
  const transferred = await transferImage(reader, writer, createProgress(session, options.quiet), signal);

  noteExternal(session, options.quiet, transferred);
  const { digest, mediaType } = reader.root;
  const target = `${place.kind}:${place.path}`;
  const value = { image: exactName(source, whole.root.digest), target, digest, mediaType, ...transferred };
  await printResult(session, options.format, { value, text: `${target}@${digest}\n` });
}

/** Like `docker pull`, delivers a single image for another platform, with a warning. */
async function forThisMachine(whole: ImageReader, { quiet }: PullOptions, session: Session): Promise<ImageReader> {
  const own = ownPlatform();
  const platform = await configuredPlatform(whole, session.signal);
  if (platform !== undefined) {
    if (platformDistance(parsePlatform(own), platform) === Infinity) {
      warn(session, `the image is for ${formatPlatform(platform)}, and this machine is ${own}`);
    }
    return whole;
  }
  const reader = await forPlatform(whole, own, session.signal);
  if (reader !== whole) {
    note(session, quiet, `a Docker archive holds one platform, here ${own}; oci-archive:FILE holds all`);
  }
  return reader;
}

async function openTarget(place: FilePlace, { name }: RegistryImage): Promise<ImageWriter> {
  if (place.kind === "oci") return await createOciLayout(place.path, place.reference ?? name.tag);
  if (place.kind === "oci-archive") return await createArchive({ ...place, reference: place.reference ?? name.tag });
  // Docker takes no name without a tag.
  const named = name.tag === undefined ? undefined : formatImageName({ ...name, digest: undefined });
  return await createArchive({ ...place, reference: place.reference ?? named });
}
