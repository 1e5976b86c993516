<script lang="ts">
  import type { Tone } from "./format.ts";

  /** `share` is the filled fraction, from 0 to 1. For accessibility, the caller must also show the value as text. */
  const { share, tone = "info" }: { share: number; tone?: Tone } = $props();
</script>

<div class={tone}><i style:width="{(share || 0) * 100}%"></i></div>

<style>
  div {
    height: 0.3rem;
    min-width: 4rem;
    margin-top: 0.3rem;
    overflow: hidden;
    border-radius: 1rem;
    background: var(--line);
  }
  i {
    display: block;
    height: 100%;
    border-radius: inherit;
    background: var(--mark);
    transition: width 0.4s;
  }
</style>
