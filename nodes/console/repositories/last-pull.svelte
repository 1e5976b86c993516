<script lang="ts">
  import type { PullCoverageJson } from "../../../shared/api/repositories.ts";
  import Time from "../ui/time.svelte";

  const { at, coverage }: { at: string | undefined; coverage: PullCoverageJson } = $props();
</script>

<!-- A member that does not answer may have served a later pull. -->
{#if at}
  <Time {at} />
  {#if coverage.pullsMissingFrom}
    <p class="muted small">or later</p>
  {/if}
{:else}
  <span class="muted nowrap">{coverage.pullsMissingFrom ? "unknown" : "none known"}</span>
{/if}
