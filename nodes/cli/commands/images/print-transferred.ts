import type { ManifestContent } from "../../../platform/registry-client/content.ts";
import type { ReferrerCounts } from "../../copy/attachment-copy.ts";
import { warnOfUncopiedReferrers } from "../../copy/copy-all-tags.ts";
import type { Transferred } from "../../images/transfer.ts";
import type { OutputOptions } from "../../options.ts";
import { nameWithDigest, type RegistryImage } from "../../remote/registry-image.ts";
import { note, printResult } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";

export type TransferReport = {
  readonly target: RegistryImage;
  readonly root: ManifestContent;
  readonly transferred: Transferred;
};

/** Prints the result of a push or a copy: the image's name, pinned to its digest. */
export async function printTransferred(
  session: Session,
  { format, quiet }: OutputOptions,
  { target, root, transferred }: TransferReport,
): Promise<void> {
  noteExternal(session, quiet, transferred);
  const image = nameWithDigest(target, root.digest);
  const value = { image, digest: root.digest, mediaType: root.mediaType, ...transferred };
  await printResult(session, format, { value, text: `${image}\n` });
}

/** `how` tells the user what copies the attachments that were left behind. */
export function noteReferrers(
  session: Session,
  { referrers, quiet }: { readonly referrers?: true; readonly quiet?: true },
  { copied, left }: ReferrerCounts,
  how?: string,
): void {
  if (referrers === true) note(session, quiet, `referrers: ${copied} copied`);
  warnOfUncopiedReferrers(session, left, how);
}

export function noteExternal(session: Session, isQuiet: boolean | undefined, { external }: Transferred): void {
  if (external === 0) return;
  note(session, isQuiet, `left out: ${external} layers that are hosted elsewhere, and that the source does not hold`);
}
