/**
 * Copies whole repositories, for `import` and `copy --all-tags`. It keeps the tags that somebody else has set or deleted at
 * the target. A failed image is reported and skipped; only a rate limit ends the run early.
 */

import { safeText } from "../../../shared/format.ts";
import type { Digest } from "../../../shared/oci/digest.ts";
import { isTag, type RepositoryName, type Tag } from "../../../shared/oci/reference.ts";
import { RateLimitError } from "../../platform/registry-client/http/rate-limit.ts";
import type { Repository } from "../../platform/registry-client/referrers.ts";
import type { ImageReader } from "../images/image.ts";
import type { OutputOptions } from "../options.ts";
import { imageIn } from "../remote/registry-image.ts";
import {
  CliError,
  EXIT,
  exitCodeOf,
  ignoreErrors,
  isUserError,
  type UserError,
  usageError,
} from "../terminal/cli-error.ts";
import { note, printResult, warn } from "../terminal/output.ts";
import type { Session } from "../terminal/session.ts";
import { type CopiedTag, type CopySettings, isPerImageError, RepositoryCopy } from "./repository-copy.ts";
import { builtMsOf, oldestFirst, type TagBuildTime } from "./tag-order.ts";

const NAMES_LISTED_MAX = 10;

export const OVERWRITE_HELP =
  "also replace tags that somebody else has set or deleted; without it they are kept, with exit code 6";

export type AllTagsOptions = OutputOptions &
  Pick<CopySettings, "referrers" | "platform"> & { readonly overwrite?: true };
type FetchedTag = TagBuildTime & { readonly tag: Tag; readonly image: ImageReader };
type Failure = { readonly source: string; readonly error: UserError };

export class AllTagsCopy {
  readonly #options: AllTagsOptions;
  readonly #session: Session;
  readonly #images: (CopiedTag & { readonly source: string; readonly target: string })[] = [];
  readonly #failures: Failure[] = [];
  readonly #blobLocations = new Map<Digest, RepositoryName>();
  /** Repositories to warn of: a registry lists no untagged image, so nothing of theirs is copied. */
  readonly #withoutTags: string[] = [];
  readonly #referrers = { copied: 0, left: 0 };
  readonly #referrersUnknown: string[] = [];
  /** The tags and repositories that this run skipped because of a rate limit. */
  readonly #remaining = { tags: new Set<string>(), repositories: new Set<string>() };
  #rateLimit: RateLimitError | undefined;

  constructor(options: AllTagsOptions, session: Session) {
    this.#options = options;
    this.#session = session;
  }

  async copy(from: Repository, to: Repository, tags: readonly string[]): Promise<void> {
    const importMode = this.#options.overwrite === true ? "overwrite" : "keep";
    const settings = { ...this.#options, importMode, blobLocations: this.#blobLocations } as const;
    const repository = new RepositoryCopy(from, to, settings, this.#session);
    const name = `${from.client.host}/${from.repo}`;
    if (tags.length === 0) {
      this.#withoutTags.push(name);
      warn(this.#session, `${name} has no tags, so nothing of it is copied`);
    } else note(this.#session, this.#options.quiet, `reading the dates of ${name}`);
    const { dated, left, fatal } = await this.#read(repository, name, tags);

    for (const [at, { tag, image }] of oldestFirst(dated).entries()) {
      const source = `${name}:${tag}`;
      const outcome = await this.#attempt(source, async () => {
        const copied = await repository.copyTag(tag, image);
        const target = imageIn(to, { tag }).fullName;
        this.#images.push({ source, target, ...copied });
        if (copied.outcome === "conflict") warn(this.#session, `${target} ${describeConflict(copied, to)}`);
        note(this.#session, this.#options.quiet, `tag ${at + 1}/${dated.length}  ${target}  ${copied.outcome}`);
      });
      if (outcome === "limited") break;
      left.delete(tag);
    }
    for (const tag of left) this.#remaining.tags.add(`${name}:${tag}`);
    this.#referrers.copied += repository.referrers.copied;
    this.#referrers.left += repository.referrers.left;
    this.#referrersUnknown.push(...(repository.referrers.unknown ?? []));
    if (fatal !== undefined) throw fatal;
  }

  /** Reads manifests and build dates (`dated`). Returns a `fatal` error, so the tags read so far can be copied. */
  async #read(
    repository: RepositoryCopy,
    name: string,
    tags: readonly string[],
  ): Promise<{
    readonly dated: readonly FetchedTag[];
    readonly left: Set<string>;
    readonly fatal: UserError | undefined;
  }> {
    const { signal } = this.#session;
    const read = new Map<string, FetchedTag>();
    let fatal: UserError | undefined;
    const left = new Set(tags);
    const byName = oldestFirst(tags.map((tag) => ({ tag, builtMs: undefined }))).map(({ tag }) => tag);
    try {
      for (const tag of await repository.missingFirst(byName)) {
        const outcome = await this.#attempt(`${name}:${tag}`, async () => {
          if (!isTag(tag)) throw invalidName(tag);
          const image = await repository.readTag(tag);
          // Ignore an unreadable part here: if the copy needs it, the copy reports the error.
          const builtMs = await ignoreErrors([EXIT.notFound, EXIT.denied], builtMsOf(image, signal));
          read.set(tag, { tag, image, builtMs });
        });
        if (outcome === "limited") break;
        if (outcome === "failed") left.delete(tag);
      }
    } catch (cause) {
      if (!isUserError(cause)) throw cause;
      fatal = cause;
    }
    // Tags of equal rank, such as 1 and 01, must have the same order in every run.
    return { dated: byName.flatMap((tag) => read.get(tag) ?? []), left, fatal };
  }

  /** Runs `step`, which lists and copies the repository `name`, unless a rate limit has been reached. */
  async attemptRepository(name: string, step: () => Promise<void>): Promise<void> {
    if (this.#rateLimit !== undefined || (await this.#attempt(name, step)) === "limited") {
      this.#remaining.repositories.add(name);
    }
  }

  /** Records a failure of `step`. @throws when a registry cannot be reached, since every other step would fail too. */
  async #attempt(source: string, step: () => Promise<void>): Promise<"done" | "failed" | "limited"> {
    try {
      await step();
      return "done";
    } catch (error) {
      if (error instanceof RateLimitError) {
        this.#rateLimit ??= error;
        this.#failures.push({ source, error });
        return "limited";
      }
      if (!isPerImageError(error)) throw error;
      this.#failures.push({ source, error });
      warn(this.#session, `${source} failed: ${error.message}`);
      return "failed";
    }
  }

  /** Says what to expect of another run after a rate limit. */
  #retryHint(): string {
    const hasCopied =
      this.#referrers.copied > 0 || this.#images.some(({ outcome }) => outcome === "copied" || outcome === "replaced");
    const next = hasCopied
      ? "The same command then goes on with the tags that the target lacks"
      : "This run copied nothing. If it began with the full rate limit, the next gets no further: log in with an account that has a larger one, or copy what is left one by one";
    if (this.#failures.every(({ error }) => error instanceof RateLimitError)) return next;
    return `${next}. Tags that fail count against the rate limit in every run: repair or remove them at the source`;
  }

  /** Prints the result. @throws {CliError} when anything has failed, or was left out. */
  async report(): Promise<void> {
    const images = this.#images;
    const count = (wanted: CopiedTag["outcome"]): number => images.filter(({ outcome }) => outcome === wanted).length;
    const totals = {
      copied: count("copied"),
      replaced: count("replaced"),
      skipped: count("skipped"),
      failed: this.#failures.length,
    };
    const failures = this.#failures.map(({ source, error }) => ({ source, error: error.message }));
    const conflicts = images.filter(({ outcome }) => outcome === "conflict").map(({ target }) => target);
    const summary = Object.entries(conflicts.length === 0 ? totals : { ...totals, "in conflict": conflicts.length })
      .map(([outcome, total]) => `${total} ${outcome}`)
      .join(", ");
    const limit = this.#rateLimit;
    const left = { tags: [...this.#remaining.tags], repositories: [...this.#remaining.repositories] };
    const stopped = limit === undefined ? {} : { left, retryAfterMs: limit.waitMs };
    const unknown = this.#referrersUnknown;
    const referrers = { ...this.#referrers, ...(unknown.length === 0 ? {} : { unknown }) };
    note(this.#session, this.#options.quiet, "untagged images, if any, are left behind; copy those by digest");
    warnOfUncopiedReferrers(this.#session, this.#referrers.left);
    await printResult(this.#session, this.#options.format, {
      value: {
        ...totals,
        conflicts: conflicts.length,
        referrers,
        images,
        failures,
        withoutTags: this.#withoutTags,
        ...stopped,
      },
      text: `tags: ${summary}; referrers: ${this.#referrers.copied} copied\n`,
    });

    if (limit !== undefined) throw rateLimitFailure(limit, left, this.#retryHint());
    const [first] = this.#failures;
    if (first === undefined) return expectNothingLeftOut(conflicts, this.#options.referrers === true ? unknown : []);
    const { message, hint } = first.error;
    const what = `${failures.length} could not be copied; the first: ${message}`;
    throw new CliError({
      exitCode: images.length === 0 ? exitCodeOf(first.error) : EXIT.failed,
      what,
      where: first.source,
      hint,
    });
  }
}

function describeConflict({ deleted }: CopiedTag, { client }: Repository): string {
  if (deleted) return "stays deleted: somebody has removed it there";
  return client.isMeridian
    ? "is kept: its last change is not marked as that of an import or of copy --all-tags"
    : "is kept: it may name another image, and that registry does not tell who has set it";
}

/** `unlisted` are the repositories whose referrers were wanted, and which the source has refused to list. */
function expectNothingLeftOut(conflicts: readonly string[], unlisted: readonly string[]): void {
  const omissions = [
    {
      names: conflicts,
      what: "tags that were left as they are",
      hint: "--overwrite sets those tags to the source's images",
    },
    {
      names: unlisted,
      what: "signatures or other attachments may be missing, because the source refused to list the referrers of",
      hint: "let this account, and any proxy, read /v2/NAME/referrers/ at the source; a registry without that API has them under tags, which were copied",
    },
  ].filter(({ names }) => names.length > 0);
  if (omissions.length === 0) return;
  throw new CliError({
    exitCode: EXIT.partial,
    what: omissions.map(({ names, what }) => `${what}: ${safeText(abbreviateList(names))}`).join("; "),
    hint: omissions.map(({ hint }) => hint).join("; "),
  });
}

function rateLimitFailure(
  { message, where, hint }: RateLimitError,
  left: Readonly<Record<string, readonly string[]>>,
  retryHint: string,
): CliError {
  const lines = Object.entries(left)
    .filter(([, names]) => names.length > 0)
    .map(([kind, names]) => `  ${kind} left: ${safeText(abbreviateList(names))}`);
  const what = [`stopped at a rate limit: ${message}`, ...lines].join("\n");
  return new CliError({
    exitCode: EXIT.failed,
    what,
    where,
    hint: `${hint}. ${retryHint}`,
  });
}

function abbreviateList(names: readonly string[]): string {
  const more = names.length > NAMES_LISTED_MAX ? ` and ${names.length - NAMES_LISTED_MAX} more` : "";
  return `${names.slice(0, NAMES_LISTED_MAX).join(", ")}${more}`;
}

export function warnOfUncopiedReferrers(session: Session, count: number, how = "--referrers"): void {
  if (count > 0) warn(session, `signatures, SBOMs or other attachments left behind: ${count}; ${how} copies them`);
}

export function invalidName(name: string): CliError {
  const what = `${JSON.stringify(name)} is not a valid name`;
  return usageError(what, "use lower-case letters, digits, and . _ - between them");
}
