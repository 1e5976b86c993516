import { DELETED_API, type DeletedImagesJson, type UndeletedJson } from "../../../../shared/api/deleted.ts";
import { defined } from "../../../../shared/defined.ts";
import { pluralize } from "../../../../shared/format.ts";
import { incompleteListWarnings } from "../../../../shared/status/deleted-text.ts";
import { unconfirmedWarnings } from "../../../../shared/status/unconfirmed-text.ts";
import { type CliCommand, type HttpOptions, httpCommand, type OutputOptions } from "../../options.ts";
import { findImageWithApi, type ImageWithApi } from "../../remote/find-server.ts";
import { readAllPages } from "../../remote/management-client.ts";
import { SHORT_DIGEST } from "../../remote/registry-image.ts";
import { withRetryHint } from "../../remote/retry-hint.ts";
import { CliError, EXIT, ignoreErrors } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import { confirm } from "../../terminal/prompt.ts";
import type { Session } from "../../terminal/session.ts";
import { formatTable, safeText } from "../../terminal/table.ts";
import { DIGEST_LENGTH } from "../tags/history-text.ts";

type UndeleteOptions = OutputOptions & HttpOptions & { readonly list?: true; readonly yes?: true };
type Deleted = DeletedImagesJson["images"];
/** `digest` may be abbreviated. */
type Target = ImageWithApi & { readonly tag: string | undefined; readonly digest: string | undefined };

const COLUMNS = ["DIGEST", "TAGS", "DELETED", "REGION", "BY", "NOTE"];
const LIST_HINT = "meridian undelete NAME --list shows what can be restored";
const OTHERS_NOTE =
  "other deleted images or tags can still be restored: --list shows them, and the same command again may restore them, or undo an earlier rm --all";

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "undelete <image>")
    .description(
      "Restore a deleted image with its tags, children and signatures, in all regions, until garbage collection removes it. A name alone means all deleted images and tags, back to the last rm --all; repeat it to undo the one before.",
    )
    .option("--list", "only show what can be restored")
    .option("-y, --yes", "do not ask for confirmation before restoring a whole repository")
    .examples([
      ["meridian undelete 127.0.0.1:5001/hello --list", "what can be restored"],
      ["meridian undelete 127.0.0.1:5001/hello:v1", "the image that had this tag"],
      ["meridian undelete 127.0.0.1:5001/hello", "undo rm --all"],
    ])
    .action(async (text: string, options: UndeleteOptions) => {
      const [, named = text, short] = SHORT_DIGEST.exec(text) ?? [];
      const managed = await findImageWithApi(named, options, session);
      const { name, hasReference, repo } = managed.image;
      const target = { ...managed, tag: hasReference ? name.tag : undefined, digest: short ?? name.digest };
      if (options.list === true) return await printDeleted(target, options, session);

      const reference =
        short === undefined ? (target.digest ?? target.tag) : await expandDeletedDigest(target, session);
      if (reference === undefined) {
        await confirm(session, `Restore the deleted images and tags of ${repo}?`, options.yes);
      }
      const restoring = undelete(managed, reference, session);
      const undeleted = await (reference === undefined ? withRetryHint(retryHint(text), restoring) : restoring);
      const hasOthers =
        reference === undefined && undeleted.failed.length === 0 && (await hasDeleted(managed, session));
      await printUndeleted(managed, { undeleted, hasOthers }, options, session);
    });
}

async function listDeleted({ client, image, tag, digest = "" }: Target, session: Session): Promise<Deleted> {
  const pages = await readAllPages((last) =>
    client.request(DELETED_API.list, { params: { name: image.repo }, query: { n: "1000", last } }, session.signal),
  );
  const unreachable = new Set(pages.flatMap((page) => page.unreachable ?? []));
  for (const warning of incompleteListWarnings([...unreachable])) warn(session, safeText(warning));
  return pages
    .flatMap((page) => page.images)
    .filter((one) => one.digest.startsWith(digest) || one.digest.includes(`:${digest}`))
    .filter(
      (one) =>
        tag === undefined ||
        [...one.tags, ...(one.earlierTags ?? []), ...one.skippedTags.map((other) => other.tag)].includes(tag),
    );
}

/** Returns false on an error, because the result only controls a note. */
async function hasDeleted({ client, image }: ImageWithApi, { signal }: Session): Promise<boolean> {
  const call = { params: { name: image.repo }, query: { n: "1" }, attemptsMax: 1 };
  const page = await ignoreErrors(Object.values(EXIT), client.request(DELETED_API.list, call, signal));
  return page !== undefined && page.images.length > 0;
}

export async function expandDeletedDigest(target: Target, session: Session): Promise<string> {
  const [match, other] = await listDeleted(target, session);
  if (match !== undefined && other === undefined) return match.digest;
  throw new CliError({
    exitCode: match === undefined ? EXIT.notFound : EXIT.usage,
    what: `${match === undefined ? "no" : "more than one"} deleted image has a digest that starts with ${target.digest}`,
    where: target.image.repo,
    hint: LIST_HINT,
  });
}

async function printDeleted(target: Target, options: UndeleteOptions, session: Session): Promise<void> {
  const images = await listDeleted(target, session);
  const rows = images.map(({ digest, tags, skippedTags, earlierTags = [], exists, subject, at, region, actor }) => {
    const notes = skippedTags.map(({ tag }) => `without its tag ${tag}`);
    if (exists === true) notes.push("the image still exists");
    if (earlierTags.length > 0) notes.push(`removed earlier: ${earlierTags.join(", ")}`);
    if (subject !== undefined) notes.push(`attached to ${subject.slice(0, DIGEST_LENGTH)}`);
    return [digest.slice(0, DIGEST_LENGTH), tags.join(", "), at, region, actor, notes.join("; ")];
  });
  if (rows.length === 0) note(session, options.quiet, "no deleted image or tag can be restored");
  const text = rows.length === 0 ? "" : formatTable(COLUMNS, rows);
  await printResult(session, options.format, { value: { name: target.image.repo, images }, text });
}

async function undelete(
  { client, image }: ImageWithApi,
  reference: string | undefined,
  { signal }: Session,
): Promise<UndeletedJson> {
  const params = { name: image.repo };
  const pages = await readAllPages(async (last) => {
    // The first request selects which delete to undo; the cursor `last` ties later pages to it.
    const call = { params, json: { reference, last }, isAtMostOnce: reference === undefined && last === undefined };
    return await client.request(DELETED_API.undelete, call, signal);
  });
  return {
    ...params,
    images: pages.flatMap((page) => page.images),
    failed: pages.flatMap((page) => page.failed),
    ...defined({ unconfirmed: pages.at(-1)?.unconfirmed }),
  };
}

async function printUndeleted(
  { image }: ImageWithApi,
  { undeleted: value, hasOthers }: { readonly undeleted: UndeletedJson; readonly hasOthers: boolean },
  options: UndeleteOptions,
  session: Session,
): Promise<void> {
  const { images, failed } = value;
  const where = `${image.name.registry}/${image.repo}`;
  if (images.length + failed.length === 0) {
    const what = hasOthers
      ? "what is still deleted can be restored only by tag or digest"
      : "there is nothing to restore";
    throw new CliError({ exitCode: EXIT.notFound, what, where, hint: LIST_HINT });
  }
  for (const { skippedTags, warnings } of images) {
    for (const { tag, reason } of skippedTags) warn(session, safeText(`the tag ${tag} was not restored: ${reason}`));
    for (const warning of warnings) warn(session, safeText(warning));
  }
  for (const { digest, reason } of failed) warn(session, safeText(`${digest.slice(0, DIGEST_LENGTH)}: ${reason}`));
  for (const warning of unconfirmedWarnings(value.unconfirmed)) warn(session, safeText(warning));
  note(session, options.quiet, summaryOf(images));
  if (hasOthers) note(session, options.quiet, OTHERS_NOTE);
  await printResult(session, options.format, {
    value,
    text: images.map(({ digest }) => `${where}@${safeText(digest)}\n`).join(""),
  });
  if (failed.length === 0) return;
  const what = `${failed.length} of ${failed.length + images.length} images failed`;
  throw new CliError({ exitCode: EXIT.partial, what, where, hint: retryHint(where) });
}

function retryHint(repository: string): string {
  return `the same command again may undo an earlier rm --all; first see what is still deleted: meridian undelete ${repository} --list`;
}

function summaryOf(images: UndeletedJson["images"]): string {
  const [only] = images;
  const tagCount = images.flatMap(({ tags }) => tags).length;
  if (only === undefined || images.length > 1) {
    return `${images.length} images restored, with ${pluralize(tagCount, "tag")}`;
  }
  if (only.tags.length > 0) return `image and its tags restored: ${safeText(only.tags.join(", "))}`;
  return only.manifests + only.blobs > 0 ? "image restored" : "the image is not deleted; nothing was changed";
}
