<script lang="ts">
  import type { Diagnostic } from "../../../shared/yaml/problem.ts";

  let { text = $bindable(), mistakes }: { text: string; mistakes: readonly Diagnostic[] } = $props();
  const lines = $derived(text.split("\n"));
  let textarea: HTMLTextAreaElement;

  function selectLine(line: number) {
    const end = lines.slice(0, line).join("\n").length;
    textarea.focus();
    textarea.setSelectionRange(end - (lines[line - 1]?.length ?? 0), end);
  }
</script>

<div class="editor">
  <div class="lines" aria-hidden="true">
    {#each lines as _, index}
      <div class={{ bad: mistakes.some(({ line }) => line === index + 1) }}>{index + 1}</div>
    {/each}
  </div>
  <textarea
    aria-label="Policy as YAML"
    aria-invalid={mistakes.length > 0}
    aria-describedby="mistakes"
    spellcheck="false"
    autocapitalize="none"
    bind:value={text}
    bind:this={textarea}
  ></textarea>
</div>
<div id="mistakes" aria-live="polite">
  {#each mistakes as { line, message }}
    <p class="note bad">
      {#if line}
        <button type="button" class="bad" onclick={() => selectLine(line)}>Line {line}</button>
      {/if}
      {message}
    </p>
  {/each}
</div>

<style>
  .editor {
    position: relative;
    font: 0.82rem / 22px var(--mono);
  }
  .lines {
    min-height: 16rem;
    padding: 0.8rem 0 2.5rem;
    background: linear-gradient(to right, var(--page) 3rem, transparent 0);
  }
  .lines div {
    padding-right: calc(100% - 2.3rem);
    color: var(--tone);
    text-align: end;
  }
  .lines .bad {
    background: var(--tint);
    box-shadow: inset 3px 0 var(--mark);
  }
  textarea {
    position: absolute;
    inset: 0 0 0 3rem;
    width: calc(100% - 3rem);
    height: 100%;
    padding: 0.8rem;
    overflow: auto hidden;
    border: 0;
    background: none;
    color: inherit;
    font: inherit;
    white-space: pre;
    resize: none;
  }
  textarea:focus-visible {
    outline-color: transparent;
    box-shadow: inset 2px 0 var(--accent);
  }
  .note {
    border-radius: 0;
  }
  button {
    margin-right: 0.5rem;
  }
</style>
