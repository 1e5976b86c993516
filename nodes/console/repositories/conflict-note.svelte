<script lang="ts">
  import type { ConflictsJson } from "../../../shared/api/repositories.ts";
  import { CONFLICTS_NAMED_MAX, countConflicts, imageNameOf } from "../../../shared/status/conflict-text.ts";
  import { linkTo } from "../state/route.ts";
  import { shorten, shortenTag } from "../ui/format.ts";

  const { name, page }: { name: string; page: ConflictsJson } = $props();
  const conflicting = $derived(page.conflicts.map(({ tag }) => tag));
  const overruling = $derived([...new Set(page.overruledDeletes?.map(({ tag }) => tag))]);
  const labelOf = (tag: string): string => (tag.includes(":") ? shorten(tag) : shortenTag(tag));
</script>

{#snippet links(tags: readonly string[])}
  {#each tags.slice(0, CONFLICTS_NAMED_MAX) as tag, at (tag)}
    {at > 0 ? ", " : ""}<a href={linkTo(imageNameOf({ name, tag }))}>{labelOf(tag)}</a>
  {/each}{tags.length > CONFLICTS_NAMED_MAX ? " and more" : ""}.
{/snippet}

{#if conflicting.length > 0}
  <p class="note bad" role="note">
    <strong>{countConflicts(page)}:</strong>
    {@render links(conflicting)}
    Open a tag to choose a side.
  </p>
{/if}
{#if overruling.length > 0}
  <p class="note warn" role="note">
    <strong>A delete was overruled</strong>, because these tags or images were pushed at the same time and need what it
    deleted:
    {@render links(overruling)}
    Push each again to accept that, or delete it.
  </p>
{/if}
