<script lang="ts" module>
  export const LEVELS = {
    resident: { sign: "●", tone: "good", meaning: "stored in the region" },
    pullable: { sign: "◐", tone: "info", meaning: "fetched on demand" },
    known: { sign: "○", tone: "warn", meaning: "listed, but cannot be pulled" },
    unknown: { sign: "?", tone: "neutral", meaning: "missing, or no response" },
  } as const;
</script>

<script lang="ts">
  const { level, region }: { level: keyof typeof LEVELS; region?: string } = $props();
  const { sign, tone } = $derived(LEVELS[level]);
  const label = $derived(region ? `${region}: ${level}` : level);
</script>

<span class="badge nowrap {tone}" role="img" aria-label={label} title={label}><i>{sign}</i> {region ?? level}</span>

<style>
  i {
    font: 1em / 1 var(--mono);
  }
</style>
