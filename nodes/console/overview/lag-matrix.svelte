<script lang="ts">
  import Card from "../ui/card.svelte";
  import { type LagJsonEntry, stateOfLag } from "./topology.ts";

  const { lag }: { lag: readonly LagJsonEntry[] } = $props();
  const bySource = $derived(Map.groupBy(lag, ({ source }) => source));
  const nodes = $derived([...bySource.keys()].toSorted());
</script>

<Card title="Lag" hint="How far each column is behind each row">
  {#if nodes.length === 0}
    <p class="empty">A single node has no replication lag.</p>
  {:else}
    <!-- svelte-ignore a11y_no_noninteractive_tabindex (a large matrix must scroll by keyboard) -->
    <div tabindex="0">
      <table>
        <thead>
          <tr>
            <td></td>
            {#each nodes as target (target)}
              <th scope="col">{target}</th>
            {/each}
          </tr>
        </thead>
        <tbody>
          {#each nodes as source (source)}
            <tr>
              <th scope="row">{source}</th>
              {#each nodes as target (target)}
                {const entry = $derived(bySource.get(source)?.find((each) => each.target === target))}
                {const cell = $derived(entry && stateOfLag(entry))}
                <td class={cell ? `value ${cell.tone}` : "muted"}>{cell?.label ?? "·"}</td>
              {/each}
            </tr>
          {/each}
        </tbody>
      </table>
    </div>
  {/if}
</Card>

<style>
  div {
    padding: 0.2rem 0.9rem 0.8rem 0.5rem;
    overflow-x: auto;
    outline-offset: -2px;
  }
  table {
    border-collapse: separate;
    border-spacing: 3px;
  }
  th,
  td {
    padding: 0.4rem;
    font-size: 0.75rem;
    text-align: center;
    white-space: nowrap;
  }
  [scope="row"] {
    width: 1%;
  }
  .value {
    border-radius: 0.4rem;
    background: var(--tint);
    color: var(--tone);
    font-weight: 500;
  }
</style>
