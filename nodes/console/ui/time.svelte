<script lang="ts">
  import { formatAge } from "../../../shared/format.ts";

  const TICK_MS = 10_000;

  const { at }: { at: string } = $props();
  let nowMs = $state(Date.now());

  $effect(() => {
    const timer = setInterval(() => (nowMs = Date.now()), TICK_MS);
    return () => clearInterval(timer);
  });
</script>

<time class="nowrap" datetime={at} title={new Date(at).toLocaleString()}>{formatAge(nowMs - Date.parse(at))}</time>
