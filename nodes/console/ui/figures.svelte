<script lang="ts">
  const { figures }: { figures: Readonly<Record<string, number | string>> } = $props();
</script>

<dl class="padded">
  {#each Object.entries(figures) as [label, value] (label)}
    <div>
      <dt class="muted small">{label}</dt>
      <dd>{value.toLocaleString()}</dd>
    </div>
  {/each}
</dl>

<style>
  dl {
    display: grid;
    grid-template-columns: repeat(auto-fit, minmax(7rem, 1fr));
    gap: 1rem;
    margin: 0;
  }
  dd {
    margin: 0;
    font-size: 1.35rem;
    font-weight: 600;
  }
</style>
