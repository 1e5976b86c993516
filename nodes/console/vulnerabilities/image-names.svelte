<script lang="ts">
  import type { AffectedImageJson } from "../../../shared/api/vulnerabilities.ts";
  import { pluralize } from "../../../shared/format.ts";
  import { namesOf } from "../../../shared/security/search-text.ts";
  import { linkTo } from "../state/route.ts";
  import { shorten } from "../ui/format.ts";

  const { image }: { image: AffectedImageJson } = $props();
  const [first = "", ...others] = $derived(namesOf(image));
  // The list is rendered only while it is open, because a page may have thousands of tags.
  let isOpen = $state(false);
</script>

<p><a href={linkTo(first)}>{first.replace(/(?<=@).*/, (digest) => shorten(digest))}</a></p>
<p class="muted small">{image.platform} <code>{shorten(image.digest)}</code></p>
{#if others.length > 0}
  <details class="small" bind:open={isOpen}>
    <summary class="muted">{pluralize(others.length, first.includes("@") ? "more name" : "more tag")}</summary>
    {#if isOpen}
      <div class="row">
        {#each others as name (name)}
          <a class="badge" href={linkTo(name)}>{shorten(name.slice(image.name.length + 1))}</a>
        {/each}
      </div>
    {/if}
  </details>
{/if}

<style>
  summary {
    padding-block: 0.25rem;
    cursor: pointer;
  }
  .badge {
    padding-block: 0.2rem;
  }
</style>
