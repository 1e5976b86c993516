<script lang="ts">
  import type { TrafficJson } from "../../../shared/api/traffic.ts";
  import type { TrafficView } from "../../../shared/cluster/traffic-views.ts";
  import { pluralize, spacedSize } from "../../../shared/format.ts";
  import { trafficHeadline, trafficNotes, trafficTable } from "../../../shared/status/traffic-text.ts";
  import Pager from "../repositories/pager.svelte";
  import { address } from "../state/address.svelte.ts";
  import { pageOf } from "../state/page.ts";
  import Card from "../ui/card.svelte";

  const PAGE_SIZE = 25;

  const { report, view }: { report: TrafficJson; view: Exclude<TrafficView, "repository"> } = $props();
  const table = $derived(trafficTable(report, view, spacedSize));
  const { shown, next } = $derived(pageOf(table.rows, address.list.last, PAGE_SIZE));
</script>

<Card title={trafficHeadline(report, view, spacedSize)} hint={pluralize(table.rows.length, "row")}>
  {#if shown.length > 0}
    <table class="responsive">
      <thead>
        <tr>
          {#each table.columns as { label, isNumber } (label)}
            <th class={{ end: isNumber }}>{label}</th>
          {/each}
        </tr>
      </thead>
      <tbody>
        {#each shown as row}
          <tr>
            {#each table.columns as { label, isNumber }, at (label)}
              <td data-label={at === 0 ? undefined : label} class={{ "end nowrap": isNumber }}>{row[at]}</td>
            {/each}
          </tr>
        {/each}
      </tbody>
    </table>
  {/if}
  <Pager {next} />
  {#each trafficNotes(report, view, spacedSize) as note (note)}
    <p class="footer muted small">{note}</p>
  {/each}
</Card>
