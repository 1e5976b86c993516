<script lang="ts">
  import { pluralize } from "../../../shared/format.ts";
  import Dialog from "../ui/dialog.svelte";
  import { shorten, shortenTag } from "../ui/format.ts";
  import { whereAnyRuns } from "./in-use.ts";
  import type { ImageSelection } from "./selection.svelte.ts";

  type Props = { name: string; selection: ImageSelection; noun: "tag" | "image"; mayPush: boolean };

  const { name, selection, noun, mayPush }: Props = $props();
  const countText = $derived(pluralize(selection.images.size, noun));
  const attachmentTags = $derived([...selection.images.keys()].filter((tag) => shortenTag(tag) !== tag).length);
  const abbreviate = (reference: string) => shortenTag(shorten(reference));
  const focus = (element: HTMLElement) => element.focus();

  async function onDialogClose(choice: string): Promise<void> {
    selection.isConfirming = false;
    if (choice === "delete") await selection.delete(name);
  }
</script>

{#if selection.isConfirming}
  <Dialog title="Delete {countText} of {name}?" onclose={onDialogClose}>
    <p><strong>{[...selection.images.keys()].map(abbreviate).join(", ")}</strong></p>
    <p class="muted">
      {noun === "tag"
        ? "Only the tags are deleted. Their images stay, unless retention removes them."
        : "They are deleted, and pulls by digest will fail. The platforms of an index stay, and are listed here next."}
    </p>
    {#await whereAnyRuns(name, [...selection.images.keys()]) then inUse}
      {#if inUse}
        <p class="note warn" role="alert">
          This includes images that are in use in {inUse}. They are kept, unless you delete each on its own page.
        </p>
      {:else if inUse === undefined}
        <p class="note warn" role="alert">The node could not tell whether these images are in use.</p>
      {/if}
    {/await}
    {#if attachmentTags > 0}
      <p class="note warn">
        This includes {pluralize(attachmentTags, "tag")} for signatures or other attachments. If the policy requires
        signatures, pulls of an image that loses its signature fail.
      </p>
    {/if}
    <form method="dialog" class="row end">
      <button type="submit">Cancel</button>
      <button type="submit" class="bad" value="delete">Delete {countText}</button>
    </form>
  </Dialog>
{/if}
{#if selection.action.error}
  <p class="note bad" role="alert" tabindex="-1" {@attach focus}>{selection.action.error}</p>
{/if}
{#key selection.result}
  {#if selection.result}
    {const { deleted, refused } = $derived(selection.result)}
    <div class="note stack tight {refused.length > 0 ? "warn" : "info"}" role="status" tabindex="-1" {@attach focus}>
      <div class="row">
        <strong class="grow">
          Deleted {pluralize(deleted.length, noun)}{refused.length > 0 ? `; ${refused.length} refused:` : "."}
        </strong>
        {#if mayPush && deleted.length > 0}
          <button type="button" aria-busy={selection.action.isBusy} onclick={() => selection.undo(name)}>Undo</button>
        {/if}
      </div>
      {#each refused as { reference, reason } (reference)}
        <p><code>{abbreviate(reference)}</code> – {reason}</p>
      {/each}
    </div>
  {/if}
{/key}
{#each selection.warnings as warning}
  <p class="note warn" role="status">{warning}</p>
{/each}
