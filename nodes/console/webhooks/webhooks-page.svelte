<script lang="ts">
  import { WEBHOOKS_API } from "../../../shared/api/webhooks.ts";
  import { call } from "../api/http.ts";
  import { Query } from "../state/query.svelte.ts";
  import Heading from "../ui/heading.svelte";
  import Loaded from "../ui/loaded.svelte";
  import Webhook from "./webhook.svelte";

  const { mayTest }: { mayTest: boolean } = $props();
  const query = new Query(() => call(WEBHOOKS_API.list, {}));
</script>

<Heading title="Webhooks">Who is told about events, and how the deliveries go in each region.</Heading>
<Loaded {query}>
  {#snippet children({ webhooks, unanswered })}
    {#if unanswered.length > 0}
      <p class="note warn">
        No response from {unanswered.map(({ node, region }) => `${node} in ${region}`).join(", ")}. Events may wait
        there too.
      </p>
    {/if}
    {#each webhooks as webhook, index (`${index} ${webhook.name}`)}
      <Webhook {webhook} {mayTest} />
    {:else}
      <p class="card empty">
        <strong>There are no webhooks</strong>Add a <code>webhooks</code> section to the <a href="#/policy">policy</a>.
      </p>
    {/each}
  {/snippet}
</Loaded>
