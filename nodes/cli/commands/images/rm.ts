import { DELETED_API } from "../../../../shared/api/deleted.ts";
import { IN_USE_API, type InUseListJson } from "../../../../shared/api/in-use.ts";
import { type DeletePlanJson, TAGS_API } from "../../../../shared/api/tags.ts";
import { describeIndexes, describeUnsigned, pluralize } from "../../../../shared/format.ts";
import type { Digest } from "../../../../shared/oci/digest.ts";
import { formatForApi } from "../../../../shared/oci/image-name.ts";
import type { Tag } from "../../../../shared/oci/reference.ts";
import { describeLists, FORCE_HINT } from "../../../../shared/status/in-use-text.ts";
import { unconfirmedWarnings } from "../../../../shared/status/unconfirmed-text.ts";
import { removeManifest } from "../../../platform/registry-client/referrers.ts";
import { type CliCommand, type HttpOptions, httpCommand, type OutputOptions } from "../../options.ts";
import { findImageWithApi, type ImageWithApi } from "../../remote/find-server.ts";
import { readLists } from "../../remote/in-use-lists.ts";
import { CliError, EXIT, hasExitCode, ignoreErrors, usageError } from "../../terminal/cli-error.ts";
import { note, printResult, warn } from "../../terminal/output.ts";
import { confirm, willAsk } from "../../terminal/prompt.ts";
import type { Session } from "../../terminal/session.ts";
import { safeText } from "../../terminal/table.ts";

type RmOptions = OutputOptions &
  HttpOptions & { readonly yes?: true; readonly all?: true; readonly dryRun?: true; readonly force?: true };
/** A manifest's tags, parent indexes, and the images that it signs. Fields are absent if the registry cannot tell. */
type ManifestUses = {
  readonly tags?: readonly string[] | undefined;
  readonly indexes?: readonly string[];
  readonly signs?: readonly string[] | undefined;
};

const CACHE_WARNING =
  "this is a cache, so the next pull fetches from the upstream again; to refuse an image, add its digest to `bans` in the policy";
const NO_USES: ManifestUses = { tags: [], indexes: [] };
/** Timeout for `--all`: the node responds only after it has deleted the entire repository. */
const ALL_TIMEOUT_MS = 60 * 60_000;

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "rm <image>")
    .description("Remove a tag, or a manifest (by its digest) with every tag that points to it, in all regions.")
    .option("--all", "remove the whole repository; asks first, and a script needs --yes")
    .option("--dry-run", "only check, and say what would be removed")
    .option("--force", "remove it even if a list of images in use names it")
    .option("-y, --yes", "do not ask before removing other tags, breaking an index, at another registry, or --all")
    .examples([
      ["meridian rm 127.0.0.1:5001/hello:v1", "the tag; the manifest stays, and its other tags"],
      ["meridian rm 127.0.0.1:5001/hello@sha256:…", "the manifest and all its tags"],
      ["meridian rm 127.0.0.1:5001/hello --all", "the repository; meridian undelete restores it"],
      ["meridian rm 127.0.0.1:5001/hello --all --dry-run", "what that would remove, or why it would be refused"],
    ])
    .action(async (text: string, options: RmOptions, command: CliCommand) => {
      const needsLongTimeout = options.all === true && command.getOptionValueSource("timeout") === "default";
      const managed = await findImageWithApi(
        text,
        needsLongTimeout ? { ...options, timeout: ALL_TIMEOUT_MS } : options,
        session,
      );
      const { image } = managed;
      if (options.all === true) return await removeRepository(managed, options, session);
      if (!image.hasReference) throw noReferenceError(`${text}:latest`);
      await removeImage(managed, options, session);
    });
}

async function removeImage(managed: ImageWithApi, options: RmOptions, session: Session): Promise<void> {
  const { image } = managed;
  const { reference } = image;
  const uses = await (reference.kind === "tag"
    ? usesOfTag(managed, reference.tag, session.signal)
    : knownUses(managed, reference.digest, session.signal));
  const { tags, indexes = [], signs } = uses;
  const effects = effectsOf(image, uses);
  const isMeridian = await ignoreErrors([EXIT.denied], image.client.checkIsMeridian(image.repo, session.signal));
  const plan = await planOf(managed, isMeridian !== false, options, session.signal);
  // Without a plan, nothing shows that the node checks the lists itself.
  const mustDecide = isMeridian === true && plan === undefined && options.force !== true;
  const lists = isMeridian === true ? await listsOrRefusal(listsOfImage(managed, session.signal), mustDecide) : [];
  if (mustDecide && lists.length > 0) {
    // A list may name an image that is missing.
    await image.client.resolve(image.repo, reference, session.signal);
    throw inUseError("the image is", lists, image.fullName);
  }
  const concerns = [
    ...(effects.length === 0 ? [] : [`Removing the manifest ${effects.join(", and ")}.`]),
    ...(isMeridian === false ? [`${image.host} is no Meridian, so meridian undelete cannot undo this.`] : []),
  ];
  const value = {
    removed: image.fullName,
    ...(tags !== undefined && tags.length > 0 && { tags }),
    ...(indexes.length === 0 ? {} : { brokenIndexes: indexes }),
    ...inUseField(lists),
  };
  if (options.dryRun === true) {
    for (const concern of concerns) warn(session, safeText(concern));
    if (lists.length > 0) warn(session, `it is in use in ${describeLists(lists)}`);
    if (plan?.isCache === true) warn(session, CACHE_WARNING);
    note(
      session,
      options.quiet,
      `the ${reference.kind === "tag" ? "tag" : "manifest"} would be removed; nothing was changed`,
    );
    return await printResult(session, options.format, {
      value: { ...value, dryRun: true },
      text: `${image.fullName}\n`,
    });
  }

  if (concerns.length > 0) await confirm(session, `${concerns.join(" ")} Go on?`, options.yes);
  if ((await removeManifest(image, reference, session.signal, options.force !== true)) === "absent") {
    warn(
      session,
      `${image.fullName} is not there now. An answer was lost, so it is not known whether this command removed it`,
    );
  } else {
    const named = tags === undefined || tags.length === 0 ? "" : `: ${safeText(tags.join(", "))}`;
    note(session, options.quiet, reference.kind === "tag" ? "tag removed" : `manifest and its tags removed${named}`);
  }
  const undo = `to undo it: meridian undelete ${image.fullName}`;
  if (indexes.length > 0) {
    warn(session, safeText(`${describeIndexes(image.repo, indexes)} can no longer be pulled whole; ${undo}`));
  }
  if (signs !== undefined) warn(session, safeText(`${describeUnsigned(image.repo, signs)}; ${undo}`));
  if (lists.length > 0) warn(session, `it is in use in ${describeLists(lists)}; ${undo}`);
  if (plan?.isCache === true) warn(session, CACHE_WARNING);
  await printResult(session, options.format, { value, text: `${image.fullName}\n` });
}

/**
 * Fails before any question is asked if the image is in use. Other failures are left to the delete itself. A dry
 * run has only this check, so it fails for all of them.
 */
async function planOf(
  { client, image }: ImageWithApi,
  isMeridian: boolean,
  { dryRun, force }: RmOptions,
  signal: AbortSignal,
): Promise<DeletePlanJson | undefined> {
  const { repo, reference } = image;
  if (!isMeridian) {
    if (dryRun === true) await image.client.resolve(repo, reference, signal);
    return undefined;
  }
  const name = reference.kind === "tag" ? reference.tag : reference.digest;
  const call = { params: { name: repo }, query: { reference: name, force: force && ("true" as const) } };
  if (dryRun === true) return await client.request(TAGS_API.planDelete, call, signal);
  const others = Object.values(EXIT).filter((code) => code !== EXIT.conflict);
  return await ignoreErrors(others, client.request(TAGS_API.planDelete, { ...call, attemptsMax: 1 }, signal));
}

async function listsOfImage({ client, image }: ImageWithApi, signal: AbortSignal): Promise<readonly InUseListJson[]> {
  const call = { query: { image: formatForApi(image.name) }, attemptsMax: 1 };
  return (await client.request(IN_USE_API.lists, call, signal)).lists;
}

/** If the lists cannot be read, fails if the delete depends on them, and returns none otherwise. */
async function listsOrRefusal<List>(reading: Promise<readonly List[]>, areNeeded: boolean): Promise<readonly List[]> {
  if (!areNeeded) return (await ignoreErrors(Object.values(EXIT), reading)) ?? [];
  try {
    return await reading;
  } catch (cause) {
    if (!hasExitCode(cause, EXIT.notFound, EXIT.failed)) throw cause;
    const what = `cannot tell whether it is in use, so nothing was removed: ${cause.message}`;
    const hint = "use an address that serves /api/v1, or add --force to remove it without that check";
    throw new CliError({ exitCode: EXIT.failed, what, where: cause.where, hint, cause });
  }
}

function inUseError(subject: string, lists: readonly InUseListJson[], where: string): CliError {
  const what = `${subject} in use in ${safeText(describeLists(lists))}`;
  return new CliError({ exitCode: EXIT.conflict, what, where, hint: FORCE_HINT });
}

function inUseField(lists: readonly InUseListJson[]): { readonly inUse?: readonly string[] } {
  return lists.length === 0 ? {} : { inUse: lists.map(({ list }) => list) };
}

/** Removing a tag affects nothing else, unless it is a cosign `.sig` tag, which is the only link to a signature. */
async function usesOfTag(managed: ImageWithApi, tag: Tag, signal: AbortSignal): Promise<ManifestUses> {
  if (!/^sha256-[0-9a-f]{64}\.sig$/.test(tag)) return NO_USES;
  const { client, repo, reference } = managed.image;
  const found = await ignoreErrors(Object.values(EXIT), client.find(repo, reference, signal));
  return { ...NO_USES, signs: found && (await knownUses(managed, found.digest, signal)).signs };
}

/** Queries only Meridian: another registry's response at the same path could be misread as "no other tags". */
async function knownUses(managed: ImageWithApi, digest: Digest, signal: AbortSignal): Promise<ManifestUses> {
  const { client, image } = managed;
  const isMeridian = await ignoreErrors([EXIT.denied], image.client.checkIsMeridian(image.repo, signal));
  if (isMeridian !== true) return {};
  const call = { params: { name: image.repo, digest }, attemptsMax: 1 };
  const uses = await ignoreErrors(Object.values(EXIT), client.request(TAGS_API.uses, call, signal));
  if (uses === undefined) return {};
  // In a pull-through cache no index breaks: the next pull fetches the manifest again.
  return { tags: uses.tags, indexes: uses.isCache === true ? [] : uses.indexes, signs: uses.signs };
}

/** Lists what removing the manifest also removes or breaks, besides the tag that the user named. */
function effectsOf({ name, repo }: ImageWithApi["image"], { tags, indexes }: ManifestUses): readonly string[] {
  const others = tags?.filter((tag) => tag !== name.tag);
  const effects: string[] = [];
  if (others === undefined) effects.push("also removes every tag that points to it");
  else if (others.length > 0) effects.push(`also removes the tags ${others.join(", ")}`);
  if (indexes === undefined) effects.push("breaks any index that lists it");
  else if (indexes.length > 0) effects.push(`breaks ${describeIndexes(repo, indexes)}`);
  return effects;
}

async function removeRepository({ client, image }: ImageWithApi, options: RmOptions, session: Session): Promise<void> {
  const where = `${image.name.registry}/${image.repo}`;
  if (image.hasReference) {
    const what = "--all removes a whole repository, and takes no tag or digest";
    throw new CliError({
      exitCode: EXIT.usage,
      what,
      where: image.fullName,
      hint: `leave out --all, or write ${where}`,
    });
  }
  // Other registries also have an /api/v1, and might ignore `dryRun` and delete.
  if (!(await image.client.checkIsMeridian(image.repo, session.signal))) {
    const what = `--all needs a Meridian, and ${image.host} does not answer as one`;
    const hint =
      "use that registry's own interface, or remove the images one by one; a proxy in front of a node must pass on the header Meridian-Node";
    throw new CliError({ exitCode: EXIT.failed, what, where, hint });
  }
  const remove = async (query: { dryRun?: "true" }) => {
    const call = {
      params: { name: image.repo },
      query: { ...query, ...(options.force && { force: "true" as const }) },
    };
    return await client.request(DELETED_API.deleteRepository, call, session.signal);
  };
  const allLists = await listsOrRefusal(readLists(client, session.signal), options.force !== true);
  const lists = allLists.filter(({ images }) =>
    images.some(({ name, state }) => name === image.repo && state !== "missing"),
  );
  if (lists.length > 0 && options.force !== true) throw inUseError("some of its images are", lists, where);
  const inUse = lists.length === 0 ? "" : `, some in use in ${safeText(describeLists(lists))}`;
  if (options.dryRun === true) {
    const found = await remove({ dryRun: "true" });
    if (found.isCache === true) warn(session, CACHE_WARNING);
    note(session, options.quiet, `${countsOf(found)} would be removed${inUse}; nothing was changed`);
    const value = { removed: where, ...found, ...inUseField(lists), dryRun: true };
    return await printResult(session, options.format, { value, text: `${where}\n` });
  }
  if (options.yes !== true) {
    const found = await remove({ dryRun: "true" });
    if (!willAsk(session, options.yes)) {
      const what = `this would remove ${countsOf(found)}${inUse}, and there is no terminal to ask on`;
      throw new CliError({ exitCode: EXIT.usage, what, where, hint: "add --yes" });
    }
    await confirm(session, `Remove ${image.repo} with its ${countsOf(found)}${inUse}, in all regions?`, false);
  }

  const removed = await remove({});
  note(session, options.quiet, `${countsOf(removed)} removed${inUse}; to undo it: meridian undelete ${where}`);
  if (removed.isCache === true) warn(session, CACHE_WARNING);
  for (const warning of unconfirmedWarnings(removed.unconfirmed)) warn(session, safeText(warning));
  await printResult(session, options.format, {
    value: { removed: where, ...removed, ...inUseField(lists) },
    text: `${where}\n`,
  });
  if (removed.kept === 0) return;
  const what = "images that were pushed meanwhile are still there";
  const hint = `meridian tags ${where} lists them; run the command again only to remove them too`;
  throw new CliError({ exitCode: EXIT.partial, what, where, hint });
}

function countsOf({ manifests, tags }: { readonly manifests: number; readonly tags: number }): string {
  return `${pluralize(manifests, "manifest")} and ${pluralize(tags, "tag")}`;
}

/** Unlike reads, `rm` does not default to the tag `latest`. */
function noReferenceError(fullName: string): CliError {
  return usageError("no tag and no digest given", `to remove the tag latest, write ${fullName}`);
}
