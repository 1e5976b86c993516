<script lang="ts">
  import { IMAGES_API } from "../../../shared/api/images.ts";
  import { call } from "../api/http.ts";
  import DeleteSteps from "../repositories/delete-steps.svelte";
  import { Deletion } from "../repositories/deletion.svelte.ts";
  import { whereImageRuns } from "../repositories/in-use.ts";
  import { Query } from "../state/query.svelte.ts";
  import { linkTo } from "../state/route.ts";
  import { shorten } from "../ui/format.ts";
  import Heading from "../ui/heading.svelte";
  import Loaded from "../ui/loaded.svelte";
  import Attachments from "./attachments.svelte";
  import Contents from "./contents.svelte";
  import History from "./history.svelte";
  import Properties from "./properties.svelte";
  import Pull from "./pull.svelte";
  import Regions from "./regions.svelte";
  import Vulnerabilities from "./vulnerabilities.svelte";

  const { name, image, tag }: { name: string; image: string; tag: string | undefined } = $props();
  // A placeholder host keeps the API from parsing a first component such as `docker.io` as the host.
  const withHost = $derived(`localhost:5000/${image}`);
  const query = new Query(() => call(IMAGES_API.details, { query: { image: withHost } }));
  const inUse = new Query(() => whereImageRuns(image), 30_000);
  const deletion = new Deletion();
</script>

<div class="row">
  <Heading title={shorten(image)}
    ><a href="#/repositories">Repositories</a> / <a href={linkTo(name)}>{name}</a></Heading
  >
  {#if query.value?.mayDelete}
    {const { digest, mayPush } = $derived(query.value)}
    <button
      type="button"
      class="bad"
      aria-busy={deletion.action.isBusy}
      onclick={() => deletion.openDialog({ name, tag, digest, mayPush })}
    >
      Delete
    </button>
  {/if}
</div>
<DeleteSteps {deletion} />
{#if inUse.value}
  <p class="note info">In use in {inUse.value}.</p>
{/if}
<Loaded {query}>
  {#snippet children(details)}
    <div class="columns">
      <div class="stack">
        <Pull {name} {tag} digest={details.digest} />
        <Contents {name} {details} />
        <Vulnerabilities image={withHost} />
        {#if tag}
          <History {name} {tag} current={details.digest} mayPush={details.mayPush} />
        {/if}
      </div>
      <div class="stack">
        <Regions image={withHost} />
        <Attachments {name} attachments={details.attachments} />
        <Properties {name} {details} />
      </div>
    </div>
  {/snippet}
</Loaded>

<!-- A deleted tag keeps its history, and can be restored from it. -->
{#if tag && query.error?.status === 404}
  <History {name} {tag} current={undefined} mayPush />
{/if}
