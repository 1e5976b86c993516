<script lang="ts">
  import type { QuotaUsageJson } from "../../../shared/api/policies.ts";
  import { spacedSize } from "../../../shared/format.ts";
  import Bar from "../ui/bar.svelte";

  const NEARLY_FULL = 0.9;

  const { quota }: { quota: QuotaUsageJson } = $props();
  const { rule, usedBytes, uploadBytes, limitBytes, isCounting } = $derived(quota);
  const share = $derived(usedBytes >= limitBytes ? 1 : usedBytes / limitBytes);
  const tone = $derived(share === 1 ? "bad" : "warn");
</script>

<div class="row">
  <span class="grow">Quota of <code>{rule.match}</code></span>
  {#if isCounting}
    <span class="badge">still counting</span>
  {/if}
  {#if share >= NEARLY_FULL}
    <span class="badge {tone}">{share === 1 ? "full" : "nearly full"}</span>
  {/if}
  <span class="muted">{spacedSize(usedBytes)} of {spacedSize(limitBytes)}</span>
</div>
<Bar {share} tone={share >= NEARLY_FULL ? tone : "info"} />
{#if uploadBytes}
  <p class="muted small">{spacedSize(uploadBytes)} of this is unfinished uploads.</p>
{/if}
