<script lang="ts">
  import { SYNC_API } from "../../../shared/api/sync.ts";
  import { call } from "../api/http.ts";
  import { Query } from "../state/query.svelte.ts";
  import Heading from "../ui/heading.svelte";
  import Loaded from "../ui/loaded.svelte";
  import Rule from "./rule.svelte";

  const query = new Query(() => call(SYNC_API.status, {}));
</script>

<Heading title="Sync">Images that are followed from other registries, or exported to them.</Heading>
<Loaded {query}>
  {#snippet children({ rules, unanswered })}
    {#if rules.length === 0}
      <p class="card empty">
        <strong>Nothing is followed or exported</strong>Add <code>follow</code> to an upstream in the policy, or an
        <code>exports</code> section.
      </p>
    {:else}
      {#if unanswered.length > 0}
        <p class="note warn">The numbers exclude {unanswered.join(", ")}, which did not respond.</p>
      {/if}
      {#each rules as status (status.rule)}
        <Rule {status} />
      {/each}
    {/if}
  {/snippet}
</Loaded>
