<script lang="ts">
  import type { TrafficJson } from "../../../shared/api/traffic.ts";
  import { pluralize } from "../../../shared/format.ts";
  import { localShare } from "../../../shared/status/traffic-text.ts";
  import OrderSelect from "../repositories/order-select.svelte";
  import Pager from "../repositories/pager.svelte";
  import SearchBox from "../repositories/search-box.svelte";
  import { address } from "../state/address.svelte.ts";
  import { pageOf } from "../state/page.ts";
  import Card from "../ui/card.svelte";
  import { COLUMNS, formatCount, ORDERS, selectRows } from "./report.ts";

  const PAGE_SIZE = 25;

  const { rows }: { rows: TrafficJson["rows"] } = $props();
  const found = $derived(selectRows(rows, address.list.text, address.parameter("sort")));
  const { shown, next } = $derived(pageOf(found, address.list.last, PAGE_SIZE));

  // Following a link scrolls to the top, which would hide the next page below the charts.
  let table = $state<HTMLElement>();
  $effect(() => {
    if (address.list.last !== "") table?.scrollIntoView();
  });
</script>

<Card title="By repository and region" hint={pluralize(found.length, "row")}>
  {#snippet actions()}
    <OrderSelect orders={ORDERS} />
    <SearchBox label="Search by repository or region" />
  {/snippet}
  {#if shown.length === 0}
    <p class="empty">No repository or region matches.</p>
  {:else}
    <table class="responsive" bind:this={table}>
      <thead>
        <tr>
          <th>Repository</th>
          <th>Region</th>
          <th>Mode</th>
          {#each COLUMNS as { label } (label)}
            <th class="end">{label}</th>
          {/each}
        </tr>
      </thead>
      <tbody>
        {#each shown as row (`${row.repository} ${row.region}`)}
          <tr>
            <td><a href={address.linkWith({ repository: row.repository, text: "", last: "" })}>{row.repository}</a></td>
            <td data-label="Region" class="nowrap">{row.region}</td>
            <td data-label="Mode" class="nowrap">{row.mode ?? "–"}</td>
            {#each COLUMNS as { key, label } (key)}
              <td data-label={label} class={["end nowrap", { muted: row[key] === 0 }]}>
                {formatCount(key, row[key])}
                {key === "localBytes" && row.servedBytes > 0 ? `(${localShare(row)})` : ""}
              </td>
            {/each}
          </tr>
        {/each}
      </tbody>
    </table>
  {/if}
  <Pager {next} />
</Card>

<style>
  td:first-child {
    min-width: 13rem;
  }
</style>
