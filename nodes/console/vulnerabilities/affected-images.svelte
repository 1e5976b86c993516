<script lang="ts">
  import type { InputOf } from "../../../shared/api/endpoint.ts";
  import { VULNERABILITIES_API } from "../../../shared/api/vulnerabilities.ts";
  import { fixOf, pullWarnings, searchedText, searchWarnings } from "../../../shared/security/search-text.ts";
  import { call } from "../api/http.ts";
  import Pager from "../repositories/pager.svelte";
  import { Query } from "../state/query.svelte.ts";
  import { linkTo } from "../state/route.ts";
  import Card from "../ui/card.svelte";
  import { SEVERITY_TONES } from "../ui/format.ts";
  import Loaded from "../ui/loaded.svelte";
  import Time from "../ui/time.svelte";
  import ImageNames from "./image-names.svelte";

  const REFRESH_MS = 15_000;

  const { query }: { query: InputOf<typeof VULNERABILITIES_API.search>["query"] } = $props();
  // The node reads its entire index for each request, so events trigger no early refresh.
  const results = new Query(() => call(VULNERABILITIES_API.search, { query }), REFRESH_MS, REFRESH_MS);
</script>

<Card title="Affected images" hint={results.value ? searchedText(results.value) : ""}>
  <Loaded query={results}>
    {#snippet children(page)}
      {#if !page.hasScanner}
        <p class="note warn">
          No node has a scanner, so this cluster scans no images. Set <code>scanner</code> in a node's configuration, as
          docs/scanning.md describes.
        </p>
      {/if}
      {#each [...searchWarnings(page), ...pullWarnings(page)] as caveat (caveat)}
        <p class="note warn caveat">{caveat}.</p>
      {/each}
      {#if page.images.length > 0}
        <table class="responsive">
          <thead>
            <tr>
              <th>Image</th>
              <th>Findings</th>
              <th>Last pulled</th>
            </tr>
          </thead>
          <tbody>
            {#each page.images as image (`${image.name}@${image.digest}`)}
              <tr>
                <td class="image"><ImageNames {image} /></td>
                <td class="findings">
                  {#each image.findings as finding}
                    <p>
                      <span class="badge nowrap {SEVERITY_TONES[finding.severity]}">{finding.severity}</span>
                      <strong>{finding.id}</strong>
                      in {finding.package ?? "an unknown package"} {finding.installedVersion}
                      {#if finding.package !== undefined}
                        <span class="muted">– {finding.fixedVersion ? "fixed in" : ""} {fixOf(finding)}</span>
                      {/if}
                      {#if finding.ignored}
                        <span class="badge">ignored by the policy</span>
                      {/if}
                    </p>
                  {/each}
                  {#if image.moreFindings > 0}
                    <p><a href={linkTo(`${image.name}@${image.digest}`)}>and {image.moreFindings} more</a></p>
                  {/if}
                </td>
                <td data-label="Last pulled">
                  {#if image.lastPulled}
                    <Time at={image.lastPulled} />
                  {:else}
                    {pullWarnings(page).length > 0 ? "unknown" : "never"}
                  {/if}
                </td>
              </tr>
            {/each}
          </tbody>
        </table>
      {:else if page.next || !page.coverage}
        <p class="empty"><strong>None on this page</strong>Other pages may have some.</p>
      {:else if searchWarnings(page).length > 0}
        <p class="empty"><strong>None found, but it cannot be ruled out</strong>Not all images could be searched.</p>
      {:else if page.coverage.images === 0}
        <p class="empty"><strong>Nothing to search</strong>These repositories have no image that you may pull.</p>
      {:else}
        <p class="empty"><strong>None found</strong>IDs and packages match by their full name.</p>
      {/if}
      <Pager next={page.next} />
    {/snippet}
  </Loaded>
</Card>

<style>
  td {
    vertical-align: top;
  }
  @media (width >= 48rem) {
    .image {
      width: 35%;
    }
  }
  .caveat::first-letter {
    text-transform: uppercase;
  }
  .findings {
    grid-column: 1 / -1;
  }
  .findings p + p {
    margin-top: 0.3rem;
  }
</style>
