<script lang="ts">
  import { pluralize } from "../../../shared/format.ts";
  import Dialog from "../ui/dialog.svelte";
  import { sentenceOf, shorten } from "../ui/format.ts";
  import { type Deletion, shortIndexes, unsignedText } from "./deletion.svelte.ts";

  const { pending, onclose }: { pending: NonNullable<Deletion["pending"]>; onclose: (choice: string) => void } =
    $props();
  const { name, tag, digest, tags, indexes, signs, isCache, inUse, deleteRefusal } = $derived(pending);
  let isImageChosen = $state(false);
  const choice = $derived(tag === undefined || isImageChosen ? "image" : "tag");
</script>

<Dialog title="Delete {tag ? `${name}:${tag}` : shorten(`${name}@${digest}`)}?" {onclose}>
  {#if deleteRefusal}
    <p class="note info">The image cannot be deleted: {sentenceOf(deleteRefusal)}</p>
  {:else if tag}
    <label class="row"><input type="checkbox" bind:checked={isImageChosen}>Delete the image too</label>
  {/if}
  <div class="stack tight" aria-live="polite">
    {#if choice === "tag"}
      <p>
        Only the tag <strong>{tag}</strong> is deleted. The image <code>{shorten(digest)}</code> stays
        {tags.length > 1
          ? `with ${pluralize(tags.length - 1, "other tag")}`
          : "without a tag, unless retention removes it"}.
      </p>
    {:else if !deleteRefusal}
      <p>
        The image <code>{shorten(digest)}</code> is deleted{tags.length > 0
          ? `, with ${pluralize(tags.length, "tag")}:`
          : ". It has no tag."}
        <strong>{tags.join(", ")}</strong>
      </p>
      {#if indexes.length > 0 && !isCache}
        <p class="note bad">This breaks {shortIndexes(pending)}: pulls that need this image will fail.</p>
      {/if}
      <p class="muted">
        It can be undeleted until garbage collection removes it. Its signatures stay, and so do the platforms of an
        index.
      </p>
    {/if}
    {#if signs && (choice === "image" || tag?.endsWith(".sig"))}
      <p class="note bad">This is a signature: {unsignedText(pending)}.</p>
    {/if}
    {#if inUse}
      <p class="note warn">The image is in use in {inUse}.</p>
    {:else if inUse === undefined}
      <p class="note warn">The node could not tell whether the image is in use.</p>
    {/if}
    {#if isCache}
      <p class="note warn">In a cache, a tag is restored only by a pull, if the upstream still has it.</p>
      <p class="note info">The next pull fetches the image again. To refuse it, add its digest to <code>bans</code>.</p>
    {/if}
  </div>
  <form method="dialog" class="row end">
    <button type="submit">Cancel</button>
    {#if choice === "tag" || !deleteRefusal}
      <button type="submit" class="bad" value={choice}>Delete {choice}{inUse ? " anyway" : ""}</button>
    {/if}
  </form>
</Dialog>
