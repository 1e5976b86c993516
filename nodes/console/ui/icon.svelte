<script lang="ts">
  const PATHS = {
    check: "M3 8.5l3.5 3.5L13 4.5",
    close: "M4 4l8 8M12 4l-8 8",
    copy: "M6 6h7.5v7.5H6zM3.5 10h-1V2.5H10v1",
    trash: "M2.5 4h11M6 4V2h4v2M4 4l.5 10h7L12 4M6.7 7v4M9.3 7v4",
    theme: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2v12M8 5.5l2.7-2.7M8 9l4.6-4.6M8 12.5l5.8-5.8",
    group: "M1.5 3.5h4.5l1.5 2h7v7.5h-13z",
    repository: "M8 1.5l5.5 3v7l-5.5 3-5.5-3v-7zM2.5 4.5L8 7.5l5.5-3M8 7.5v7",
  };

  const { name }: { name: keyof typeof PATHS } = $props();
</script>

<svg viewBox="0 0 16 16" aria-hidden="true"><path d={PATHS[name]} /></svg>

<style>
  svg {
    flex: none;
    width: 1rem;
    height: 1rem;
    fill: none;
    stroke: currentcolor;
    stroke-width: 1.4;
    stroke-linecap: round;
    stroke-linejoin: round;
  }
</style>
