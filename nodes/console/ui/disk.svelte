<script lang="ts">
  import { spacedSize } from "../../../shared/format.ts";
  import Bar from "./bar.svelte";

  const NEARLY_FULL = 0.9;

  const { disk }: { disk: { freeBytes?: number; totalBytes?: number } | undefined } = $props();
</script>

{#if disk?.freeBytes !== undefined && disk.totalBytes}
  {const share = $derived(1 - disk.freeBytes / disk.totalBytes)}
  {spacedSize(disk.freeBytes)} free <span class="muted">of {spacedSize(disk.totalBytes)}</span>
  <Bar {share} tone={share < NEARLY_FULL ? "info" : "warn"} />
{:else}
  –
{/if}
