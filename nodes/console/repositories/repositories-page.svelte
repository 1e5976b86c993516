<script lang="ts">
  import type { Identity } from "../../../shared/api/accounts.ts";
  import { IMAGES_API } from "../../../shared/api/images.ts";
  import { call } from "../api/http.ts";
  import { address } from "../state/address.svelte.ts";
  import { Query } from "../state/query.svelte.ts";
  import { linkTo, linkToDeleted } from "../state/route.ts";
  import Heading from "../ui/heading.svelte";
  import Icon from "../ui/icon.svelte";
  import Loaded from "../ui/loaded.svelte";
  import FirstPush from "./first-push.svelte";
  import Pager from "./pager.svelte";
  import SearchBox from "./search-box.svelte";

  const { me }: { me: Identity } = $props();
  // Events announce pushes and deletes; the timer is for changed rights.
  const found = new Query(
    async () => ({ ...address.list, ...(await call(IMAGES_API.search, { query: address.list })) }),
    15_000,
  );
</script>

<div class="row">
  <Heading title="Repositories">{me.admin ? "Of all regions" : "Those that you may pull"}</Heading>
  <SearchBox label="Search repositories" />
</div>
<div class="card">
  <Loaded query={found}>
    {#snippet children({ repositories, next, text, last })}
      {#if repositories.length > 0}
        <table class="responsive">
          <thead>
            <tr>
              <th>Name</th>
              <th>Tags</th>
              <th class="end">Manifests</th>
            </tr>
          </thead>
          <tbody>
            {#each repositories as { name, tags, manifests, firstTags } (name)}
              <tr>
                <td>
                  <a class="row" href={linkTo(name)}><Icon name="repository" /><strong>{name}</strong></a>
                </td>
                <td class="tags">
                  <div class="row muted small">
                    {#each firstTags as tag (tag)}
                      <a class="badge" href={linkTo(`${name}:${tag}`)}>{tag}</a>
                    {:else}
                      none
                    {/each}
                    {#if tags > firstTags.length}
                      and {(tags - firstTags.length).toLocaleString("en")} more
                    {/if}
                  </div>
                </td>
                <td class="end muted wide-only">{manifests.toLocaleString("en")}</td>
              </tr>
            {/each}
          </tbody>
        </table>
      {:else if text || last}
        <p class="empty"><strong>No repository matches</strong>Try a shorter part of its name.</p>
      {:else}
        <FirstPush {me} />
      {/if}
      {#if linkToDeleted(text) && !repositories.some(({ name }) => name === text)}
        <p class="footer muted small">Was it deleted? <a href={linkToDeleted(text)}>Deleted images of {text}</a></p>
      {/if}
      <Pager {next} />
    {/snippet}
  </Loaded>
</div>

<style>
  .tags {
    grid-column: 1 / -1;
  }
  .badge {
    max-width: 10rem;
    padding-block: 0.2rem;
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
</style>
