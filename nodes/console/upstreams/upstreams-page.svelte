<script lang="ts">
  import { UPSTREAMS_API } from "../../../shared/api/upstreams.ts";
  import { call } from "../api/http.ts";
  import { Query } from "../state/query.svelte.ts";
  import Heading from "../ui/heading.svelte";
  import Loaded from "../ui/loaded.svelte";
  import Time from "../ui/time.svelte";
  import Upstream from "./upstream.svelte";

  const query = new Query(() => call(UPSTREAMS_API.status, {}));
</script>

<Heading title="Upstreams">Other registries, whose images are fetched once for all regions.</Heading>
<Loaded {query}>
  {#snippet children({ upstreams, nodes, unanswered })}
    {const latest = $derived(nodes.at(-1))}
    {#if upstreams.length === 0}
      <p class="card empty">
        <strong>No upstreams</strong>An administrator can add one in the policy's <code>upstreams</code> section.
      </p>
    {:else}
      {#if unanswered.length > 0}
        <p class="note warn">The numbers exclude {unanswered.join(", ")}, which did not respond.</p>
      {/if}
      {#each upstreams as upstream (upstream.prefix)}
        <Upstream {upstream} />
      {/each}
      {#if latest}
        <p class="muted small">
          Each node counts since its start. The last to start was {latest.node}, <Time at={latest.since} />.
        </p>
      {/if}
    {/if}
  {/snippet}
</Loaded>
