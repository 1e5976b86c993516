import { DELETED_API, type UndeletedJson } from "../../../shared/api/deleted.ts";
import { type ManifestUsesJson, TAGS_API } from "../../../shared/api/tags.ts";
import { describeIndexes, describeUnsigned } from "../../../shared/format.ts";
import { unconfirmedWarnings } from "../../../shared/status/unconfirmed-text.ts";
import { ApiError, apiErrorOf, call } from "../api/http.ts";
import { Action } from "../state/action.svelte.ts";
import { sentenceOf, shorten, shortenAll } from "../ui/format.ts";
import { whereImageRuns } from "./in-use.ts";

type Target = {
  readonly name: string;
  readonly tag: string | undefined;
  readonly digest: string;
  readonly mayPush: boolean;
};

/** Names what was deleted in full, because others may have pushed and deleted under the same reference since. */
type Undo = { readonly reference: string } & ({ readonly digest: string } | { readonly tags: string[] });

/** The state of one delete, from confirmation to undo. It keeps a snapshot of the target while the page refreshes. */
export class Deletion {
  readonly action = new Action();
  pending = $state.raw<Target & ManifestUsesJson & { readonly inUse: string | undefined }>();
  done = $state.raw<Target & { readonly undo: Undo; readonly text: string }>();
  warnings = $state.raw<readonly string[]>([]);

  async openDialog(target: Target): Promise<void> {
    const { name, tag, digest } = target;
    await this.action.run(async () => {
      const uses = await call(TAGS_API.uses, { params: { name, digest } });
      if (tag !== undefined && !uses.tags.includes(tag)) throw tagMovedError(tag);
      this.pending = { ...target, ...uses, inUse: await whereImageRuns(`${name}@${digest}`) };
      return "";
    });
  }

  /**
   * Any `choice` but "tag" and "image" cancels. The node refuses the delete if the tag has moved since the page showed
   * it. A move in an unreachable region causes a conflict instead.
   */
  async closeDialog(choice: string): Promise<void> {
    const { pending } = this;
    this.pending = undefined;
    if (pending === undefined || (choice !== "tag" && choice !== "image")) return;
    const { name, tag, digest, tags } = pending;
    // Only somebody who was told where the image runs overrides the node's refusal.
    const force = (pending.inUse ?? "") === "" ? "false" : "true";
    await this.action.run(async () => {
      this.done = undefined;
      this.warnings = [];
      if (choice === "tag" && tag !== undefined) {
        this.warnings = unconfirmedWarnings(await deleteTag(name, tag, digest, force)).map(sentenceOf);
        this.done = { ...pending, undo: { reference: tag, digest }, text: `The tag ${tag} was deleted.` };
      } else if (choice === "image") {
        const { unconfirmed } = await call(TAGS_API.deleteImage, {
          params: { name, digest },
          query: { force },
          json: { tags },
        });
        this.done = {
          ...pending,
          undo: { reference: digest, tags },
          text: `The image ${shorten(digest)} was deleted.`,
        };
        const isBroken = pending.indexes.length > 0 && pending.isCache !== true;
        this.warnings = [
          ...(isBroken ? [`This broke ${shortIndexes(pending)}: pulls that need the image fail.`] : []),
          ...unconfirmedWarnings(unconfirmed).map(sentenceOf),
        ];
      }
      return "";
    });
  }

  async undo(): Promise<void> {
    if (this.done === undefined) return;
    const { name, undo } = this.done;
    await this.action.run(async () => {
      const { isRestored, warnings } = await undoDelete(name, undo);
      this.warnings = warnings;
      this.done = undefined;
      return isRestored ? `Restored ${shorten(undo.reference)}` : "";
    });
  }
}

export async function undoDelete(
  name: string,
  undo: Undo,
): Promise<{ isRestored: boolean; warnings: readonly string[] }> {
  const response = await call(DELETED_API.undelete, { params: { name }, json: undo });
  const isSkipped = response.images.some(({ skippedTags }) => skippedTags.some(({ tag }) => tag === undo.reference));
  return { isRestored: !isSkipped, warnings: undeleteWarnings(response) };
}

export function shortIndexes({ name, indexes }: Pick<Target & ManifestUsesJson, "name" | "indexes">): string {
  return shortenAll(describeIndexes(name, indexes));
}

export function unsignedText({ name, signs = [] }: Pick<Target & ManifestUsesJson, "name" | "signs">): string {
  return shortenAll(describeUnsigned(name, signs));
}

export function undeleteWarnings({ images, failed, unconfirmed }: UndeletedJson): readonly string[] {
  const skipped = images.flatMap(({ skippedTags }) => skippedTags);
  return [
    ...skipped.map(({ tag, reason }) => `The tag ${tag} was not restored: ${reason}`),
    ...images.flatMap(({ warnings }) => warnings),
    ...failed.map(({ digest, reason }) => `${digest}: ${reason}`),
    ...unconfirmedWarnings(unconfirmed),
  ].map(sentenceOf);
}

/** Without a `digest`, keeps a delete that has won a conflict. Returns the members that have not confirmed it. */
export async function deleteTag(
  name: string,
  tag: string,
  digest: string | undefined,
  force: "true" | "false" = "false",
): Promise<string[] | undefined> {
  try {
    return (await call(TAGS_API.deleteTag, { params: { name, tag }, query: { force }, json: { digest } })).unconfirmed;
  } catch (cause) {
    throw [404, 412].includes(apiErrorOf(cause).status) ? tagMovedError(tag) : cause;
  }
}

function tagMovedError(tag: string): ApiError {
  return new ApiError(412, `The tag ${tag} has moved or was already deleted, so nothing was deleted.`);
}
