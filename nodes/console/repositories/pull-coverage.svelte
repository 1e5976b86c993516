<script lang="ts">
  import type { PullCoverageJson } from "../../../shared/api/repositories.ts";

  const { coverage }: { coverage: PullCoverageJson } = $props();
  const { pullsMissingFrom, pullsCompleteSince } = $derived(coverage);
</script>

{#if pullsMissingFrom}
  <p class="footer muted small">Pulls from {pullsMissingFrom.join(", ")} are not included.</p>
{/if}
{#if pullsCompleteSince}
  <p class="footer muted small">Pulls before {new Date(pullsCompleteSince).toLocaleString()} may be missing.</p>
{/if}
