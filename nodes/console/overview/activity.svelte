<script lang="ts">
  import type { EventData, EventJson } from "../../../shared/api/events.ts";
  import { linkTo } from "../state/route.ts";
  import Card from "../ui/card.svelte";
  import { shorten } from "../ui/format.ts";
  import Time from "../ui/time.svelte";

  const SHOWN_MAX = 6;

  /** Labels for the event types that are shown. Other types occur several times per push, and would hide these. */
  const LABELS: Record<string, (data: EventData) => string> = {
    "tag.moved": ({ digest, region }) => `${digest === undefined ? "deleted" : "pushed"} in ${region}`,
    "tag.conflict": () => "has a conflict",
    "image.deleted": ({ region }) => `deleted in ${region}`,
    "region.unreachable": () => "became unreachable",
    "region.reachable": () => "is reachable again",
  };

  const { events }: { events: readonly EventJson[] } = $props();
  const recent = $derived(events.filter(({ type }) => type in LABELS).slice(0, SHOWN_MAX));
</script>

<Card title="Activity">
  <ul class="list small">
    {#each recent as { id, type, subject, time, data } (id)}
      <li class="row">
        {#if data.repository}
          <a href={linkTo(subject)}>{shorten(subject)}</a>
        {:else}
          <strong>{subject}</strong>
        {/if}
        <span class="grow">{LABELS[type]?.(data)}</span>
        <span class="muted"><Time at={time} /></span>
      </li>
    {:else}
      <li class="muted">Pushes and outages appear here as they happen.</li>
    {/each}
  </ul>
</Card>
