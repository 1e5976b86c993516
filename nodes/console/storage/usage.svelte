<script lang="ts">
  import { CATALOG_API } from "../../../shared/api/catalog.ts";
  import { spacedSize } from "../../../shared/format.ts";
  import { call } from "../api/http.ts";
  import { Query } from "../state/query.svelte.ts";
  import Card from "../ui/card.svelte";
  import Figures from "../ui/figures.svelte";
  import Loaded from "../ui/loaded.svelte";

  const { isAdmin }: { isAdmin: boolean } = $props();
  const query = new Query(() => call(CATALOG_API.list, { query: { n: "1" } }), 15_000);
</script>

<Card title="Usage" hint={isAdmin ? "" : "of the repositories that you may pull"}>
  <Loaded {query}>
    {#snippet children({ total })}
      {const size = $derived(total.sizeBytes === undefined ? "counting…" : spacedSize(total.sizeBytes))}
      <Figures figures={{ "Size of images": size, Repositories: total.repositories }} />
      <p class="footer muted small">
        A layer counts once in each repository that has it; a node stores it only once.
        <a href="#/repositories?grouped=false&sort=-size">Largest repositories</a>
      </p>
    {/snippet}
  </Loaded>
</Card>
