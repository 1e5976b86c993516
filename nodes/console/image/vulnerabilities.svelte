<script lang="ts">
  import { SCANS_API } from "../../../shared/api/scans.ts";
  import { call } from "../api/http.ts";
  import { Query } from "../state/query.svelte.ts";
  import Card from "../ui/card.svelte";
  import { SEVERITY_TONES } from "../ui/format.ts";
  import Loaded from "../ui/loaded.svelte";
  import Findings from "./findings.svelte";

  const { image }: { image: string } = $props();
  const query = new Query(() => call(SCANS_API.result, { query: { image } }), 10_000);
  const platforms = $derived(query.value?.platforms.filter(({ status }) => status !== "not-applicable") ?? []);
  let chosen = $state("");
  // Show the worst platform by default, so that a clean one does not hide findings or an incomplete scan.
  const worst = $derived(
    Object.keys(SEVERITY_TONES).flatMap((level) =>
      platforms.filter(({ findings }) => findings?.[0]?.severity === level),
    ),
  );
  const incomplete = $derived(platforms.find(({ status, gaps }) => status !== "scanned" || gaps?.length !== 0));
  const shown = $derived(platforms.find(({ digest }) => digest === chosen) ?? worst[0] ?? incomplete ?? platforms[0]);
</script>

<Card title="Vulnerabilities">
  {#snippet actions()}
    {#if platforms.length > 1}
      <select aria-label="Platform" value={shown?.digest} onchange={(event) => (chosen = event.currentTarget.value)}>
        {#each platforms as { digest, platform }}
          <option value={digest}>{platform ?? "No platform"}</option>
        {/each}
      </select>
    {/if}
  {/snippet}
  <Loaded {query}>
    {#snippet children({ gate })}
      {#if gate?.blocked}
        <p class="note bad"><strong>Pulls are refused</strong><br>{gate.reason}</p>
      {:else if gate?.isWaiting}
        <p class="note warn"><strong>Pulls wait for the first scan</strong><br>{gate.reason ?? ""}</p>
      {:else if gate?.warning}
        <p class="note warn"><strong>Pulls get a warning</strong><br>{gate.warning}</p>
      {:else if gate}
        <!-- Not green: a policy may allow an image that was never scanned, or that has findings. -->
        <p class="note neutral">The security policy allows pulls.</p>
      {/if}
      {#if shown}
        <Findings scan={shown} />
      {:else}
        <p class="padded muted">Only container images are scanned.</p>
      {/if}
    {/snippet}
  </Loaded>
</Card>
