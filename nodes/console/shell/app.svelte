<script lang="ts">
  import { refreshQueries } from "../api/refresh.ts";
  import { session } from "../api/session.svelte.ts";
  import { address } from "../state/address.svelte.ts";
  import { Query } from "../state/query.svelte.ts";
  import Loaded from "../ui/loaded.svelte";
  import Header from "./header.svelte";
  import Overlays from "./overlays.svelte";
  import Pages from "./pages.svelte";

  // It also tells whether the node can be reached, on every page.
  const identity = new Query(() => session.identify(), 3_000);
  const isOffline = $derived(identity.error !== undefined);

  $effect(() => {
    if (!isOffline) refreshQueries();
  });

  function followAddress() {
    address.follow();
    scrollTo(0, 0);
    document.querySelector("main")?.focus({ preventScroll: true });
  }
</script>

<svelte:window onhashchange={followAddress} />

<Header me={identity.value} {isOffline} />
<main tabindex="-1">
  {#if isOffline && identity.value}
    <p class="note bad" role="alert">
      <strong>{location.host} is out of reach.</strong>
      What you see may be out of date. The console keeps trying, and every other node serves it too.
    </p>
  {/if}
  <Loaded query={identity}>
    {#snippet children(me)}
      {#key me.name}
        <Pages {me} />
      {/key}
    {/snippet}
  </Loaded>
</main>
<Overlays />
