/**
 * The order of every copy that takes attachments along: the image's parts, then its attachments, then the tag. A gate
 * would block a tag whose signature is still on its way, and an immutable tag cannot be taken back if the copy fails.
 */
import type { ImageReader, ImageWriter } from "../images/image.ts";
import { type Transferred, transferImage } from "../images/transfer.ts";
import { createProgress } from "../terminal/progress.ts";
import type { Session } from "../terminal/session.ts";
import type { AttachmentCopy } from "./attachment-copy.ts";

/** Runs when the target has the image and its attachments. It calls `setTag`, or throws to leave the tag unchanged. */
export type TagGuard = (setTag: () => Promise<void>) => Promise<void>;

type ImageCopy = {
  readonly image: ImageReader;
  readonly writer: ImageWriter;
  /** `undefined` copies the image alone. */
  readonly attachments: AttachmentCopy | undefined;
  readonly quiet: boolean | undefined;
  readonly guard?: TagGuard | undefined;
};

/** @throws as `transferImage` does. */
export async function copyWithAttachments(
  { image, writer, attachments, quiet, guard }: ImageCopy,
  session: Session,
): Promise<Transferred> {
  const { signal } = session;
  // The root manifest, and the clean-up after a failure, are left to the steps below.
  const partsWriter: ImageWriter = {
    putBlob: async (offer, blobSignal) => await writer.putBlob(offer, blobSignal),
    putManifest: async (content) => await writer.putManifest(content, signal),
    name: async () => await Promise.resolve(),
    discard: async () => await Promise.resolve(),
  };
  const setTag = async (): Promise<void> => await writer.name(image.root, signal);
  try {
    const transferred = await transferImage(image, partsWriter, createProgress(session, quiet), signal);
    // Each write of a manifest is an event and may wait for a write concern, so it is written twice only if needed.
    const isNeededBeforeTag = guard !== undefined || (await attachments?.hasAnyToCopy(image)) === true;
    if (isNeededBeforeTag) await writer.putManifest(image.root, signal);
    await attachments?.copyAllOf(image, writer.intendedTag);
    await (guard === undefined ? setTag() : guard(setTag));
    return transferred;
  } catch (cause) {
    await writer.discard();
    throw cause;
  }
}
