import { DELETED_API, type UndeletedJson } from "../../../shared/api/deleted.ts";
import { type ManifestUsesJson, TAGS_API } from "../../../shared/api/tags.ts";
import { describeIndexes, describeUnsigned } from "../../../shared/format.ts";
import { ApiError, apiErrorOf, call } from "../api/http.ts";
import { Action } from "../state/action.svelte.ts";
import { shorten } from "../ui/format.ts";
import { whereImageRuns } from "./in-use.ts";

type Target = {
  readonly name: string;
  readonly tag: string | undefined;
  readonly digest: string;
  readonly mayPush: boolean;
};

/** The state of one delete, from confirmation to undo. It keeps a snapshot of the target while the page refreshes. */
export class Deletion {
  readonly action = new Action();
  pending = $state.raw<Target & ManifestUsesJson & { readonly inUse: string }>();
  done = $state.raw<Target & { readonly reference: string; readonly text: string }>();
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

  /** Any `choice` but "tag" and "image" cancels. */
  async closeDialog(choice: string): Promise<void> {
    const { pending } = this;
    this.pending = undefined;
    if (pending === undefined) return;
    const { name, tag, digest, tags } = pending;
    await this.action.run(async () => {
      if (choice === "image") {
        await call(TAGS_API.deleteImage, { params: { name, digest }, json: { tags } });
        this.done = { ...pending, reference: digest, text: `The image ${shorten(digest)} was deleted.` };
      } else if (choice === "tag" && tag !== undefined) {
        await deleteTag(name, tag, digest);
        this.done = { ...pending, reference: tag, text: `The tag ${tag} was deleted.` };
      }
      const isBroken = choice === "image" && pending.indexes.length > 0 && pending.isCache !== true;
      this.warnings = isBroken ? [`This broke ${shortIndexes(pending)}: pulls that need the image fail.`] : [];
      return "";
    });
  }

  async undo(): Promise<void> {
    if (this.done === undefined) return;
    const { name, reference, digest } = this.done;
    await this.action.run(async () => {
      const response = await call(DELETED_API.undelete, { params: { name }, json: { reference } });
      const isRestored = response.images.some((image) => image.digest === digest);
      this.warnings = isRestored
        ? undeleteWarnings(response)
        : [`The tag ${reference} was pushed again meanwhile, and points to that image.`];
      this.done = undefined;
      return isRestored ? `Restored ${shorten(reference)}` : "";
    });
  }
}

export function shortIndexes({ name, indexes }: Pick<Target & ManifestUsesJson, "name" | "indexes">): string {
  return describeIndexes(name, indexes).split(", ").map(shorten).join(", ");
}

export function unsignedText({ name, signs = [] }: Pick<Target & ManifestUsesJson, "name" | "signs">): string {
  return describeUnsigned(name, signs).replaceAll(/[^\s,]+/g, shorten);
}

export function undeleteWarnings({ images, failed }: UndeletedJson): readonly string[] {
  const skipped = images.flatMap(({ skippedTags }) => skippedTags);
  return [
    ...skipped.map(({ tag, reason }) => `The tag ${tag} was not restored: ${reason}`),
    ...images.flatMap(({ warnings }) => warnings),
    ...failed.map(({ digest, reason }) => `${shorten(digest)}: ${reason}`),
  ];
}

async function deleteTag(name: string, tag: string, digest: string): Promise<void> {
  try {
    await call(TAGS_API.deleteTag, { params: { name, tag }, json: { digest } });
  } catch (cause) {
    throw [404, 412].includes(apiErrorOf(cause).status) ? tagMovedError(tag) : cause;
  }
}

function tagMovedError(tag: string): ApiError {
  return new ApiError(412, `The tag ${tag} has moved or was already deleted, so nothing was deleted.`);
}
