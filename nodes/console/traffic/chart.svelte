<script lang="ts">
  // oxlint-disable-next-line import/no-unassigned-import -- Vite bundles the style sheet
  import "uplot/dist/uPlot.min.css";
  import Card from "../ui/card.svelte";
  import { type Chart, drawChart } from "./draw-chart.ts";

  const { title, ...chart }: Chart & { title: string } = $props();
  let element: HTMLElement;

  $effect(() => drawChart(element, chart));
</script>

<Card {title} hint="UTC">
  <div class="muted" role="img" aria-label="Bar chart of the table below" bind:this={element}></div>
  <details class="small">
    <summary class="footer muted">Show as a table</summary>
    <table class="nowrap">
      <thead>
        <tr>
          <th>Day</th>
          {#each chart.series as { label } (label)}
            <th>{label}</th>
          {/each}
        </tr>
      </thead>
      <tbody>
        {#each chart.dates as date, at (date)}
          <tr>
            <th scope="row">{date}</th>
            {#each chart.series as { label, values } (label)}
              <td>{chart.format(values[at] ?? 0)}</td>
            {/each}
          </tr>
        {/each}
      </tbody>
    </table>
  </details>
</Card>

<style>
  div {
    /* Room for two lines of legend, so that neighbouring charts are equally high. */
    min-height: 16rem;
    margin: 0.5rem;
    overflow: hidden;
  }
  div :global(.u-series) {
    border: 0;
    font-size: 0.75rem;
  }
</style>
