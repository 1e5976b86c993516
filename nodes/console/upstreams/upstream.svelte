<script lang="ts">
  import type { UpstreamStatusJson } from "../../../shared/api/upstreams.ts";
  import { spacedDuration, spacedSize } from "../../../shared/format.ts";
  import Card from "../ui/card.svelte";
  import Figures from "../ui/figures.svelte";
  import Time from "../ui/time.svelte";

  const TONES = { working: "good", failing: "bad", unused: "" };

  const { upstream }: { upstream: UpstreamStatusJson } = $props();
  const { prefix, url, tagTtlMs, unusedForMs, rateLimit, state, lastSuccess, lastError } = $derived(upstream);
  const figures = $derived({
    Hits: upstream.hits,
    Misses: upstream.misses,
    "Stale responses": upstream.stale,
    Fetched: spacedSize(upstream.fetchedBytes),
    Saved: spacedSize(upstream.savedBytes),
    Errors: upstream.errors,
  });
</script>

<Card title={prefix === "" ? "Hub" : prefix} hint={upstream.default ? `${url} (default)` : url}>
  {#snippet actions()}
    <span class={["badge dot", TONES[state]]}>{state}</span>
  {/snippet}
  <Figures {figures} />
  {#if rateLimit}
    <p class={["footer", { "note bad": rateLimit.remaining === 0 }]}>
      Pulls left: {rateLimit.remaining}{rateLimit.limit === undefined ? "" : ` of ${rateLimit.limit}`}, as reported to
      {rateLimit.node} <Time at={rateLimit.at} />.
    </p>
  {/if}
  {#if lastSuccess}
    <p class="footer">Last success, <Time at={lastSuccess.at} /> on {lastSuccess.node}.</p>
  {/if}
  {#if lastError}
    <p class={["footer", state === "working" ? "muted small" : "note warn"]}>
      Last error, <Time at={lastError.at} /> on {lastError.node}:
      {lastError.repository ? `${lastError.repository}: ${lastError.message}` : lastError.kind}
    </p>
  {/if}
  <p class="footer muted small">
    Tags are cached for {spacedDuration(tagTtlMs)}.
    {#if unusedForMs !== undefined}
      Images are evicted after {spacedDuration(unusedForMs)} without a pull.
    {/if}
  </p>
</Card>
