<script lang="ts">
  import type { GatePlanJson } from "../../../shared/api/policies.ts";
  import { pluralize } from "../../../shared/format.ts";
  import { shorten } from "../ui/format.ts";

  const EXPANDED_IMAGES_MAX = 10;
  const GROUPS = [
    { outcome: "blocked", heading: "would newly block", tone: "bad" },
    { outcome: "warned", heading: "would warn about", tone: "warn" },
    { outcome: "undecided", heading: "cannot evaluate", tone: "warn" },
  ] as const;

  const { plan }: { plan: GatePlanJson } = $props();
  const all = $derived(pluralize(plan.examined, "image"));
  const groups = $derived(
    GROUPS.map((group) => ({ ...group, listed: plan.images.filter(({ outcome }) => outcome === group.outcome) })),
  );
</script>

{#if plan.blocked === 0}
  <p class="footer">Security would newly block none of {all}.</p>
{/if}
{#each groups.filter(({ listed }) => listed.length > 0) as { outcome, heading, tone, listed } (outcome)}
  <details class="footer note {tone}" open={listed.length <= EXPANDED_IMAGES_MAX}>
    <summary>Security {heading} {plan[outcome]} of {all}</summary>
    {#each listed as { name, digest, tags, reason }}
      <p><code>{name}{tags.length > 0 ? `:${tags.join(", ")}` : `@${shorten(digest)}`}</code> – {reason}</p>
    {/each}
    {#if plan[outcome] > listed.length}
      <p>and {plan[outcome] - listed.length} more</p>
    {/if}
  </details>
{/each}
{#if plan.stillBlocked > 0}
  <p class="footer">Security would still block {pluralize(plan.stillBlocked, "image")}.</p>
{/if}
