<script lang="ts">
  import { IMAGES_API } from "../../../shared/api/images.ts";
  import { spacedSize } from "../../../shared/format.ts";
  import { call } from "../api/http.ts";
  import { address } from "../state/address.svelte.ts";
  import { Query } from "../state/query.svelte.ts";
  import { linkTo, linkToDeleted } from "../state/route.ts";
  import Copy from "../ui/copy.svelte";
  import { shorten } from "../ui/format.ts";
  import Heading from "../ui/heading.svelte";
  import Loaded from "../ui/loaded.svelte";
  import Time from "../ui/time.svelte";
  import Level, { LEVELS } from "./level.svelte";
  import Pager from "./pager.svelte";
  import SearchBox from "./search-box.svelte";

  const { name }: { name: string } = $props();
  const found = new Query(() => call(IMAGES_API.list, { params: { name }, query: address.list }));
</script>

<div class="row">
  <Heading title={name}><a href="#/repositories">Repositories</a> / {name}</Heading>
  <a class="button" href={linkToDeleted(name)}>Deleted images</a>
  <SearchBox label="Search tags" />
</div>
<div class="card">
  <Loaded query={found}>
    {#snippet children({ images, next, pullsMissingFrom })}
      {#if images.length === 0}
        <p class="empty"><strong>No tag found</strong>Untagged images can still be pulled by digest.</p>
      {:else}
        <table class="responsive">
          <thead>
            <tr>
              <th>Tag</th>
              <th>Platforms</th>
              <th>Size</th>
              <th>Pushed</th>
              <th>Last pull</th>
              <th>Regions</th>
              <th class="end">Pull</th>
            </tr>
          </thead>
          <tbody>
            {#each images as image (image.tag)}
              {const reference = $derived(`${name}:${image.tag}`)}
              <tr>
                <td>
                  <a href={linkTo(reference)}><strong>{image.tag}</strong></a>
                  <p class="muted"><code>{shorten(image.digest)}</code></p>
                </td>
                <td data-label="Platforms">{image.platforms.join(", ") || image.artifactType || "–"}</td>
                <td data-label="Size" class="nowrap">{spacedSize(image.sizeBytes)}</td>
                <td data-label="Pushed">
                  <Time at={image.at} />
                  <p class="muted small">by {image.actor} in {image.region}</p>
                </td>
                <td data-label="Last pull">
                  {#if image.lastPulled}
                    <Time at={image.lastPulled} />
                  {:else}
                    <span class="muted">none known</span>
                  {/if}
                </td>
                <td data-label="Regions">
                  <div class="row">
                    {#each image.regions as { region, level } (region)}
                      <Level {region} {level} />
                    {/each}
                  </div>
                </td>
                <td class="end wide-only">
                  <Copy
                    text="{image.artifactType ? "oras" : "docker"} pull {location.host}/{reference}"
                    label="Copy the pull command of {image.tag}"
                  />
                </td>
              </tr>
            {/each}
          </tbody>
        </table>
        {#if pullsMissingFrom}
          <p class="footer muted small">Pulls from {pullsMissingFrom.join(", ")} are left out.</p>
        {/if}
        <p class="footer row muted small legend">
          {#each ["resident", "pullable", "known", "unknown"] as const as level (level)}
            <span><Level {level} /> {LEVELS[level].meaning}</span>
          {/each}
        </p>
      {/if}
      <Pager {next} />
    {/snippet}
  </Loaded>
</div>

<style>
  .legend {
    column-gap: 1.5rem;
  }
</style>
