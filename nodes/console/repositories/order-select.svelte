<script lang="ts">
  import { address } from "../state/address.svelte.ts";
  import { type Orders, parseOrder } from "./orders.ts";

  const { orders }: { orders: Orders } = $props();
</script>

<select
  aria-label="Order"
  value={parseOrder(orders, address.parameter("sort"))}
  onchange={(event) => address.refine({ sort: event.currentTarget.value })}
>
  {#each orders as { order, label } (order)}
    <option value={order}>{label}</option>
  {/each}
</select>
