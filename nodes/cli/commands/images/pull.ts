import { formatPlatform } from "../../../../shared/oci/descriptor.ts";
import { formatImageName } from "../../../../shared/oci/image-name.ts";
import { platformDistance } from "../../../../shared/oci/platform-match.ts";
import { AttachmentCopy, targetIn } from "../../copy/attachment-copy.ts";
import { copyWithAttachments } from "../../copy/copy-with-attachments.ts";
import { SourceImages } from "../../copy/source-images.ts";
import type { ImageReader, LayoutWriter } from "../../images/image.ts";
import { configuredPlatform, forPlatform, hostPlatform, parsePlatform } from "../../images/platform.ts";
import { type FileLocation, parseTargetName } from "../../images/source-name.ts";
import { createOciLayout } from "../../images/write/layout-writer.ts";
import { type CliCommand, type HttpOptions, httpCommand, type OutputOptions } from "../../options.ts";
import { findImage, nameWithDigest, type RegistryImage, readFromRegistry } from "../../remote/registry-image.ts";
import { CliError, EXIT, usageError } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { noteExternal, noteReferrers } from "./print-transferred.ts";

/** The image has arrived by then, so a slow or rate-limited registry must not keep the user waiting for a warning. */
const COUNT_TIMEOUT_MS = 5_000;

type PullOptions = OutputOptions & HttpOptions & { readonly platform?: string; readonly referrers?: true };

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "pull <image> <target>")
    .description("Pull an image to TARGET: oci:DIR, oci-archive:FILE, or docker-archive:FILE for docker load.")
    .option(
      "--platform <os/arch>",
      "only this platform of a multi-platform image; default for a Docker archive: this machine's",
    )
    .option("--referrers", "also pull signatures, SBOMs and other attachments, including cosign's tags")
    .examples([
      ["meridian pull 127.0.0.1:5003/hello:v1 oci:./hello", "all of it; a second pull adds what is new"],
      ["meridian pull 127.0.0.1:5003/hello:v1 docker-archive:hello.tar", "then: docker load -i hello.tar"],
      ["meridian pull --referrers 127.0.0.1:5003/hello:v1 oci:./hello", "with its signatures"],
      ["meridian pull --platform linux/arm64 127.0.0.1:5003/hello:v1 oci:./arm", "one platform only"],
    ])
    .action(async (image: string, target: string, options: PullOptions) => {
      await pull(await findImage(image, options, session), parseTargetName(target), options, session);
    });
}

async function pull(
  source: RegistryImage,
  location: FileLocation,
  options: PullOptions,
  session: Session,
): Promise<void> {
  const { signal } = session;
  const isDockerArchive = location.kind === "docker-archive";
  if (isDockerArchive && options.referrers === true) {
    throw usageError("a Docker archive cannot hold attachments", "pull to oci:DIR or oci-archive:FILE instead");
  }
  const original = await readFromRegistry(source, signal);
  const isForThisMachine = isDockerArchive && options.platform === undefined;
  const reader = isForThisMachine
    ? await forThisMachine(original, options, session)
    : await forPlatform(original, options.platform, signal);

  const writer = await openTarget(location, source);
  // A pull without --referrers only counts attachments, which must not make a cache or an edge wait for its upstream.
  const purpose = options.referrers === true ? "read" : "inspect";
  const lookups = new AbortController();
  const images = new SourceImages(source, undefined, AbortSignal.any([signal, lookups.signal]), purpose);
  const attachments = new AttachmentCopy(images, targetIn(writer.attachments, options.quiet, session), session);
  const transferred = await copyWithAttachments(
    { image: reader, writer, attachments: options.referrers === true ? attachments : undefined, quiet: options.quiet },
    session,
  );
  if (options.referrers !== true) {
    const timer = setTimeout(() => lookups.abort(countTimeoutError()), COUNT_TIMEOUT_MS);
    await attachments.countLeftOf(reader).finally(() => clearTimeout(timer));
  }

  const referrers = attachments.counts;
  noteReferrers(session, options, referrers, isDockerArchive ? "--referrers with oci-archive:FILE" : "--referrers");
  noteExternal(session, options.quiet, transferred);
  const { digest, mediaType } = reader.root;
  const target = `${location.kind}:${location.path}`;
  const value = {
    image: nameWithDigest(source, original.root.digest),
    target,
    digest,
    mediaType,
    ...transferred,
    referrers,
  };
  await printResult(session, options.format, { value, text: `${target}@${digest}\n` });
}

function countTimeoutError(): CliError {
  const what = `no answer within ${COUNT_TIMEOUT_MS / 1000} s`;
  return new CliError({ exitCode: EXIT.timedOut, what, hint: "pull with --referrers" });
}

/** Selects the host's platform. Like `docker pull`, only warns if a single-platform image does not match. */
async function forThisMachine(original: ImageReader, { quiet }: PullOptions, session: Session): Promise<ImageReader> {
  const own = hostPlatform();
  const platform = await configuredPlatform(original, session.signal);
  if (platform !== undefined) {
    if (platformDistance(parsePlatform(own), platform) === Infinity) {
      warn(session, `the image is for ${formatPlatform(platform)}, and this machine is ${own}`);
    }
    return original;
  }
  const reader = await forPlatform(original, own, session.signal);
  if (reader !== original) {
    note(session, quiet, `a Docker archive holds one platform, here ${own}; oci-archive:FILE holds all`);
  }
  return reader;
}

async function openTarget(location: FileLocation, { name }: RegistryImage): Promise<LayoutWriter> {
  if (location.kind === "oci") return await createOciLayout(location.path, location.reference ?? name.tag);
  const { createArchive } = await import("../../images/write/archive-writer.ts");
  if (location.kind === "oci-archive") {
    return await createArchive({ ...location, reference: location.reference ?? name.tag });
  }
  // Docker rejects an image name that has no tag.
  const named = name.tag === undefined ? undefined : formatImageName({ ...name, digest: undefined });
  return await createArchive({ ...location, reference: location.reference ?? named });
}
