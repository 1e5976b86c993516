<script lang="ts">
  import { address } from "../state/address.svelte.ts";

  const DEBOUNCE_MS = 150;

  const { label }: { label: string } = $props();
  let text = $derived(address.list.text);
  let input: HTMLInputElement;

  $effect(() => {
    const timer = text === address.list.text ? undefined : setTimeout(() => address.search(text), DEBOUNCE_MS);
    return () => clearTimeout(timer);
  });

  function focusOnSlash(event: KeyboardEvent) {
    if (event.key !== "/" || event.target === input) return;
    event.preventDefault();
    input.focus();
  }
</script>

<svelte:window onkeydown={focusOnSlash} />
<input
  type="search"
  aria-label={label}
  aria-keyshortcuts="/"
  placeholder={label}
  maxlength="255"
  bind:value={text}
  bind:this={input}
>

<style>
  input {
    min-height: 2.4rem;
    margin-top: 0.4rem;
  }
  @media (width >= 48rem) {
    input {
      width: 20rem;
      min-height: 2rem;
      margin: 0;
    }
  }
</style>
