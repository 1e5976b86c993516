<script lang="ts" generics="Value">
  import type { Snippet } from "svelte";
  import type { Query } from "../state/query.svelte.ts";
  import Problem from "./problem.svelte";

  const TITLES: Record<number, string> = {
    0: "Unreachable",
    401: "Login required",
    403: "Permission denied",
    404: "Not found",
  };

  const { query, children }: { query: Query<Value>; children: Snippet<[Value]> } = $props();
</script>

{#if query.value !== undefined}
  {#if query.error?.status}
    <Problem text="Could not refresh: {query.error.message}" />
  {/if}
  {@render children(query.value)}
{:else if query.error}
  <div class="empty" role="alert">
    <strong>{TITLES[query.error.status] ?? "Could not load this"}</strong>
    {query.error.message}
    {#if query.error.status === 401}
      <p><a href="#/login">Log in</a></p>
    {/if}
  </div>
{:else}
  <div class="padded stack" role="progressbar" aria-label="Loading"><i></i><i></i><i></i></div>
{/if}

<style>
  i {
    height: 0.9rem;
    border-radius: 0.3rem;
    background: var(--line);
    animation: pulse 0.8s infinite alternate;
  }
  i:last-child {
    width: 60%;
  }
  @keyframes pulse {
    to {
      opacity: 0.4;
    }
  }
</style>
