<script lang="ts">
  import type { Snippet } from "svelte";
  import type { PolicyPlanJson } from "../../../shared/api/policies.ts";
  import { pluralize, spacedDuration, spacedSize } from "../../../shared/format.ts";
  import {
    describeAuto,
    describeAwaitingReport,
    describeChanges,
    describeClockJump,
    describeCoverage,
    describeDeletedTags,
    describeEstimate,
    describeExport,
    describeFollow,
    describeRelease,
    describeSpared,
    describeUnexpirable,
    describeWholeImages,
    needsAttention,
    refusesNewImages,
  } from "../../../shared/policy/plan-text.ts";
  import Card from "../ui/card.svelte";
  import { shorten } from "../ui/format.ts";
  import Problem from "../ui/problem.svelte";
  import { reveal } from "../ui/reveal.ts";
  import CostPlan from "./cost-plan.svelte";
  import GatePlan from "./gate-plan.svelte";

  const EXPANDED_RULES_MAX = 10;

  /** `error` is why the plan could not be applied. */
  const { plan, error, children }: { plan: PolicyPlanJson; error: string; children: Snippet } = $props();
  const {
    regions,
    unreachable,
    retention,
    quotas,
    coverage = [],
    removedProtections = [],
    warnings = [],
  } = $derived(plan);
</script>

<Card title="Plan" hint="for {pluralize(plan.images, "image")}">
  {#if unreachable.length > 0}
    <p class="note warn">It excludes {unreachable.join(", ")}, which did not respond.</p>
  {/if}
  {#if plan.changes || plan.rollbackOf}
    <div class="changes">
      {#each describeChanges(plan) as change}
        <p>It {change}.</p>
      {/each}
    </div>
  {/if}
  <table class="responsive">
    <thead>
      <tr>
        <th>Region</th>
        <th>Would fetch</th>
        <th>Disk needed</th>
        <th>Minimum time</th>
        <th>Estimated time</th>
        <th>Would remove</th>
      </tr>
    </thead>
    <tbody>
      {#each regions as one (one.region)}
        {const { region, images, bytes, diskBytes, durationMs, blobsToRemove, bytesToRemove } = $derived(one)}
        <tr>
          <td><strong>{region}</strong></td>
          {#if one.isUnknown}
            <td colspan="5">Unknown: no node of this region responded.</td>
          {:else}
            <td data-label="Would fetch">{images > 0 ? `${pluralize(images, "image")}, ${spacedSize(bytes)}` : "–"}</td>
            <td data-label="Disk needed">{diskBytes > 0 ? spacedSize(diskBytes) : "–"}</td>
            <td data-label="Minimum time">{durationMs ? spacedDuration(durationMs) : "–"}</td>
            <td data-label="Estimated time">{describeEstimate(one, spacedDuration) || "–"}</td>
            <td data-label="Would remove">
              <span class={{ "badge bad": blobsToRemove > 0 }}
                >{blobsToRemove > 0 ? `${pluralize(blobsToRemove, "blob")}, ${spacedSize(bytesToRemove)}` : "–"}</span
              >
            </td>
          {/if}
        </tr>
      {/each}
    </tbody>
  </table>
  {#if plan.costs}
    <CostPlan costs={plan.costs} />
  {/if}
  {#each warnings as { message }}
    <p class="footer note warn">Warning: {message}{message.endsWith("?") ? "" : "."}</p>
  {/each}
  {#each removedProtections as { message }}
    <p class="footer note bad">Removes a protection: {message}.</p>
  {/each}
  {#if coverage.length > 0}
    <details class="footer" open={coverage.length <= EXPANDED_RULES_MAX}>
      <summary>What each rule covers</summary>
      {#each coverage as one}
        {const { number, match, tags } = $derived(one.rule)}
        <p>{one.section} rule {number} (<code>{tags ? `${match}:${tags}` : match}</code>) {describeCoverage(one)}</p>
      {/each}
    </details>
  {/if}
  {#each plan.releases ?? [] as one}
    <p class="footer">For {describeRelease(one, ({ number, match }) => `rule ${number} (${match})`)}.</p>
  {/each}
  {#if plan.security}
    <GatePlan plan={plan.security} />
  {/if}
  {#each plan.wholeImages ?? [] as one (one.rule.number)}
    <p class="footer">Replication rule {one.rule.number} (<code>{one.rule.match}</code>) {describeWholeImages(one)}.</p>
  {/each}
  {#if plan.autoRegions}
    <p class="footer">The mode {describeAuto(plan.autoRegions)}.</p>
  {/if}
  {#each plan.upstreams ?? [] as { prefix, url }}
    <p class="footer"><code>{prefix}</code> caches {url}, and refuses pushes.</p>
  {/each}
  {#each (plan.follow ?? []).map(describeFollow) as { summary, names, warning }}
    <div class="footer">
      <p>{summary}.</p>
      {#each names as line}
        <p class="muted small">{line}</p>
      {/each}
    </div>
    {#if warning}
      <p class="footer note warn">Warning: {warning}.</p>
    {/if}
  {/each}
  {#each plan.exports ?? [] as one}
    <p class={["footer", { "note warn": needsAttention(one) }]}>
      The export of <code>{one.rule.match}</code>
      {describeExport(one)}.
    </p>
  {/each}
  {#each quotas as quota}
    {const { rule, usedBytes, limitBytes, isCounting } = $derived(quota)}
    <p class={["footer", { "note warn": refusesNewImages(quota) }]}>
      <code>{rule.match}</code> uses {spacedSize(usedBytes)} of its quota of {spacedSize(limitBytes)}.
      {#if isCounting}
        This is not final: the node is still counting.
      {:else if refusesNewImages(quota)}
        New images are refused.
      {/if}
    </p>
  {/each}
  {#each retention.rules as { rule, tags, manifests, manifestsLater, ofKeptImages, immutable, pausedUntil }}
    <p class={["footer", { "note bad": tags + manifests + manifestsLater > 0 }]}>
      Retention of <code>{rule.match}</code> would delete {pluralize(tags, "tag")} and
      {pluralize(manifests, "manifest")} now, and {pluralize(manifestsLater, "manifest")} later.
      {#if ofKeptImages}
        It {describeDeletedTags(ofKeptImages)}.
      {/if}
      {#if immutable}
        It {describeUnexpirable(immutable)}.
      {/if}
      {#if pausedUntil}
        Some pulls are unknown, so it keeps everything until {new Date(pausedUntil).toLocaleString()}.
      {/if}
    </p>
  {/each}
  {#if describeAwaitingReport(retention)}
    <p class="footer note bad">Of these, {describeAwaitingReport(retention)}.</p>
  {/if}
  {#if describeSpared(retention)}
    <p class="footer note bad">{describeSpared(retention)}.</p>
  {/if}
  {#if retention.clockJump}
    <p class="footer muted">Note: {describeClockJump(retention.clockJump)}.</p>
  {/if}
  {#if retention.waitingFor}
    <p class="footer muted">Retention cannot run now: {retention.waitingFor}</p>
  {/if}
  {#if retention.deletes.length > 0}
    <details class="footer">
      <summary>What retention would delete</summary>
      {#each retention.deletes as { name, tag, digest, keptAs, isFrozen, awaitsReport }}
        <p>
          <code>{tag ? `${name}:${tag}` : `${name}@${shorten(digest)}`}</code>
          {#if isFrozen}
            <span class="badge">frozen</span>
          {/if}
          {#if awaitsReport}
            <span class="badge">after report</span>
          {/if}
          {#if keptAs}
            – the image stays as <code>{keptAs}</code>
          {/if}
        </p>
      {/each}
    </details>
  {/if}
  <div class="footer row" {@attach reveal}>
    <span class="muted grow">Nothing changes until you apply it.</span>
    {@render children()}
  </div>
  {#if error}
    <div class="footer" {@attach reveal}><Problem text={error} /></div>
  {/if}
</Card>

<style>
  .changes {
    padding: 0.7rem var(--inset);
    border-bottom: 1px solid var(--line);
    overflow-wrap: anywhere;
  }
  /* Beside the list of versions, the card is too narrow for six columns at their usual width. */
  th {
    white-space: normal;
    overflow-wrap: normal;
  }
  th:not(:last-child),
  td:not(:last-child) {
    padding-inline-end: 0;
  }
</style>
