<script lang="ts">
  import { address } from "../state/address.svelte.ts";
  import { directionOf, nextOrder, type Orders, parseOrder } from "./orders.ts";

  /** If `orders` is undefined, the list cannot be sorted and the heading is plain text. */
  const { label, column, orders }: { label: string; column: string; orders: Orders | undefined } = $props();
</script>

{#if orders}
  {const sort = $derived(parseOrder(orders, address.parameter("sort")))}
  <th aria-sort={sort.endsWith(column) ? directionOf(sort) : undefined}>
    <button type="button" onclick={() => address.refine({ sort: nextOrder(orders, column, sort) })}>{label}</button>
  </th>
{:else}
  <th>{label}</th>
{/if}

<style>
  button {
    min-height: 1.5rem;
    padding: 0;
    border: 0;
    color: inherit;
    font: inherit;
  }
  button::after {
    content: "↕" / "";
  }
  th[aria-sort] {
    color: var(--text);
  }
  th[aria-sort="ascending"] button::after {
    content: "↑" / "";
  }
  th[aria-sort="descending"] button::after {
    content: "↓" / "";
  }
</style>
