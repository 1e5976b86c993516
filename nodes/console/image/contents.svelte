<script lang="ts">
  import type { ImageDetailsJson } from "../../../shared/api/images.ts";
  import { spacedSize } from "../../../shared/format.ts";
  import { linkTo } from "../state/route.ts";
  import Bar from "../ui/bar.svelte";
  import Card from "../ui/card.svelte";
  import { shorten } from "../ui/format.ts";

  const { name, details }: { name: string; details: ImageDetailsJson } = $props();
  const { layers, manifests, configProblem } = $derived(details);
  const isIndex = $derived(manifests.length > 0);
  const totalBytes = $derived([...layers, ...manifests].reduce((sum, { sizeBytes }) => sum + sizeBytes, 0));

  function labelOf({ platform, attests }: ImageDetailsJson["manifests"][number]): string {
    if (attests === undefined) return platform ?? "No platform";
    return `Build attestation for ${manifests.find(({ digest }) => digest === attests)?.platform ?? shorten(attests)}`;
  }
</script>

{#snippet digestAndSize({ digest, sizeBytes }: { digest: string; sizeBytes: number })}
  <code class="muted wide-only nowrap" title={digest}>{shorten(digest)}</code>
  <div class="size small end">{spacedSize(sizeBytes)}<Bar share={sizeBytes / totalBytes} /></div>
{/snippet}

<Card title={isIndex ? "Platforms" : "Layers"} hint={isIndex ? "Open one to see its layers" : spacedSize(totalBytes)}>
  {#if configProblem}
    <p class="note warn">Commands and labels are missing, because the config could not be read: {configProblem}</p>
  {/if}
  <ol class="list">
    {#each manifests as entry}
      <li>
        <a class="grow" href={linkTo(`${name}@${entry.digest}`)}>{labelOf(entry)}</a>
        {@render digestAndSize(entry)}
      </li>
    {:else}
      {#each layers as layer, index}
        <li>
          <span class="muted small nowrap">{index + 1}</span>
          <code class="grow">{layer.title ?? layer.mediaType}</code>
          {@render digestAndSize(layer)}
        </li>
      {:else}
        <li class="muted">It has no layers.</li>
      {/each}
    {/each}
  </ol>
</Card>

<style>
  li {
    display: flex;
    align-items: center;
    gap: 1.2rem;
  }
  .size {
    flex: 0 0 5rem;
  }
</style>
