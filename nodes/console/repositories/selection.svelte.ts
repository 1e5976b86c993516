import { SvelteMap } from "svelte/reactivity";
import { DELETED_API } from "../../../shared/api/deleted.ts";
import type { ListedImageJson } from "../../../shared/api/images.ts";
import { type BulkDeletedJson, TAGS_API } from "../../../shared/api/tags.ts";
import { apiErrorOf, call } from "../api/http.ts";
import { Action } from "../state/action.svelte.ts";
import { shorten } from "../ui/format.ts";
import { undeleteWarnings } from "./deletion.svelte.ts";

/** The API's limit for one request. */
const REQUEST_IMAGES_MAX = 100;

export function referenceOf({ tag, digest }: ListedImageJson): string {
  return tag ?? digest;
}

/** The selected tags or untagged images, across all pages of a list, with bulk delete and undo. */
export class ImageSelection {
  readonly action = new Action();
  /** Snapshots from the time of selection, so that the node rejects a tag that has moved since. */
  readonly images = new SvelteMap<string, ListedImageJson>();
  isConfirming = $state(false);
  result = $state.raw<BulkDeletedJson>();
  warnings = $state.raw<readonly string[]>([]);
  #submitted: readonly ListedImageJson[] = [];

  set(images: readonly ListedImageJson[], isSelected: boolean): void {
    for (const image of images) {
      const reference = referenceOf(image);
      if (!isSelected) this.images.delete(reference);
      else if (!this.images.has(reference)) this.images.set(reference, image);
    }
  }

  async delete(name: string): Promise<void> {
    const all = [...this.images.values()];
    await this.action.run(async () => {
      this.#submitted = all;
      this.result = undefined;
      this.warnings = [];
      for (let at = 0; at < all.length; at += REQUEST_IMAGES_MAX) {
        const batch = all.slice(at, at + REQUEST_IMAGES_MAX);
        const images = batch.map(({ tag, digest }) => (tag === undefined ? { digest } : { tag, digest }));
        this.#mergeResult(await call(TAGS_API.deleteSeveral, { params: { name }, json: { images } }));
        this.set(batch, false);
      }
      return "";
    });
  }

  async undo(name: string): Promise<void> {
    const { deleted = [] } = this.result ?? {};
    await this.action.run(async () => {
      const warnings: string[] = [];
      for (const image of this.#submitted) {
        if (deleted.includes(referenceOf(image))) warnings.push(...(await restore(name, image)));
      }
      this.warnings = warnings;
      this.result = undefined;
      return warnings.length === 0 ? "Restored" : "";
    });
  }

  #mergeResult({ deleted, refused }: BulkDeletedJson): void {
    this.result = {
      deleted: [...(this.result?.deleted ?? []), ...deleted],
      refused: [...(this.result?.refused ?? []), ...refused],
    };
  }
}

/** Undeletes one image, and returns warnings about anything that was not restored. */
async function restore(name: string, image: ListedImageJson): Promise<readonly string[]> {
  const reference = referenceOf(image);
  try {
    const response = await call(DELETED_API.undelete, { params: { name }, json: { reference } });
    const isRestored = response.images.some(({ digest }) => digest === image.digest);
    return isRestored ? undeleteWarnings(response) : [`The tag ${reference} was pushed again meanwhile.`];
  } catch (cause) {
    return [`${shorten(reference)} was not restored: ${apiErrorOf(cause).message}`];
  }
}
