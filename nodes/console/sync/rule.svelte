<script lang="ts">
  import type { SyncRuleJson } from "../../../shared/api/sync.ts";
  import { subjectOf } from "../../../shared/status/sync-problems.ts";
  import Card from "../ui/card.svelte";
  import Figures from "../ui/figures.svelte";
  import Time from "../ui/time.svelte";

  const TONES = { current: "good", behind: "warn", failing: "bad", unknown: "" };

  const { status }: { status: SyncRuleJson } = $props();
  const { kind, rule, match, remote, state, nodes, checkedAt, behindSince, problems } = $derived(status);
  const figures = $derived({
    "Images behind": status.behind,
    Copied: status.copied,
    ...(kind === "follow" ? { Pruned: status.pruned } : {}),
  });
</script>

<Card title={match} hint={`${kind === "follow" ? "followed from" : "exported to"} ${remote}`}>
  {#snippet actions()}
    <span class={["badge dot", TONES[state]]}>{state}</span>
  {/snippet}
  <Figures {figures} />
  {#each problems as problem (problem)}
    <p class="footer note warn">
      <strong>{subjectOf(problem) ?? "The whole rule"}</strong>, first seen <Time at={problem.since} />:
      {problem.message}
    </p>
  {/each}
  <p class="footer muted small">
    <code>{rule}</code>
    {nodes.length === 0 ? "runs on no reachable node." : `runs on ${nodes.join(", ")}.`}
    {#if behindSince}
      It fell behind <Time at={behindSince} />.
    {/if}
    {#if checkedAt}
      Last checked <Time at={checkedAt} />.
    {/if}
  </p>
</Card>
