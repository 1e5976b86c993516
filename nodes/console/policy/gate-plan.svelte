<script lang="ts">
  import type { GatePlanJson } from "../../../shared/api/policies.ts";
  import { pluralize } from "../../../shared/format.ts";
  import { describeGateImpact, GATE_HEADINGS } from "../../../shared/policy/plan-text.ts";
  import { shorten } from "../ui/format.ts";

  const EXPANDED_IMAGES_MAX = 10;

  const { plan }: { plan: GatePlanJson } = $props();
  const all = $derived(pluralize(plan.examined, "image"));
  const groups = $derived(
    Object.entries(GATE_HEADINGS).flatMap(([key, heading]) => {
      const listed = plan.images.filter(({ outcome }) => outcome === key);
      return listed[0] === undefined ? [] : { outcome: listed[0].outcome, heading, listed };
    }),
  );
</script>

{#if plan.blocked === 0}
  <p class="footer">Security would newly block none of {all}.</p>
{/if}
{#each groups as { outcome, heading, listed } (outcome)}
  <details
    class="footer note {outcome === "blocked" ? "bad" : "warn"}"
    open={listed.length <= EXPANDED_IMAGES_MAX || listed[0]?.inUse !== undefined}
  >
    <summary>Security {heading} {plan[outcome]} of {all}</summary>
    {#each listed as { name, digest, tags, ...impact }}
      <p>
        <code>{name}{tags.length > 0 ? `:${tags.join(", ")}` : `@${shorten(digest)}`}</code> –
        {describeGateImpact(impact)}
      </p>
    {/each}
    {#if plan[outcome] > listed.length}
      <p>and {plan[outcome] - listed.length} more</p>
    {/if}
  </details>
{/each}
{#if plan.stillBlocked > 0}
  <p class="footer">Security would still block {pluralize(plan.stillBlocked, "image")}.</p>
{/if}
