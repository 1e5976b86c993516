<script lang="ts">
  import type { PlatformScanJson } from "../../../shared/api/scans.ts";
  import { SEVERITY_TONES } from "../ui/format.ts";
  import Time from "../ui/time.svelte";

  const INITIAL_ROWS = 8;
  const STATUSES: Record<string, string> = {
    pending: "Waiting for a scan",
    failed: "The scan failed",
    unscanned: "Not scanned",
  };
  const GAPS: Record<string, string> = {
    unsupported: "Unsupported",
    expired: "End of life",
    partial: "Partially scanned",
  };

  const { scan }: { scan: PlatformScanJson } = $props();
  const findings = $derived(scan.findings ?? []);
  const counts: Record<string, number> = $derived(scan.counts ?? {});
  const gaps = $derived([...new Set(scan.gaps?.map(({ kind }) => GAPS[kind] ?? kind))]);
  const isComplete = $derived(scan.status === "scanned" && scan.gaps?.length === 0);
  let rowsMax = $state(INITIAL_ROWS);
</script>

<div class="padded row">
  {#each Object.entries(SEVERITY_TONES).filter(([severity]) => counts[severity]) as [severity, tone] (severity)}
    <span class="badge dot {tone}">{counts[severity]} {severity}</span>
  {:else}
    {#if gaps.length === 0 || scan.status !== "scanned"}
      <span class={["badge dot", { good: isComplete }]}>{STATUSES[scan.status] ?? "None found"}</span>
    {/if}
  {/each}
  {#each gaps as gap (gap)}
    <span class="badge dot warn">{gap}</span>
  {/each}
  <span class="muted grow">{scan.reason}</span>
  {#if scan.scannedAt}
    <span class="muted small"><Time at={scan.scannedAt} /> by {scan.scannedBy}</span>
  {/if}
</div>
{#if findings.length > 0}
  <table class="responsive">
    <thead>
      <tr>
        <th>Vulnerability</th>
        <th>Severity</th>
        <th>Package</th>
        <th>Fixed in</th>
      </tr>
    </thead>
    <tbody>
      {#each findings.slice(0, rowsMax) as finding}
        <tr>
          <td>
            {#if finding.url?.startsWith("https://")}
              <a href={finding.url} target="_blank" rel="noreferrer">{finding.id}</a>
            {:else}
              {finding.id}
            {/if}
            {#if finding.ignored}
              <span class="badge">ignored by the policy</span>
            {/if}
            <p class="muted small">{finding.title}</p>
          </td>
          <td data-label="Severity">
            <span class="badge nowrap {SEVERITY_TONES[finding.severity]}">{finding.severity}</span>
          </td>
          <td data-label="Package">
            {finding.package}
            <p class="muted small">{finding.installedVersion}</p>
          </td>
          <td data-label="Fixed in">{finding.fixedVersion ?? "no fix"}</td>
        </tr>
      {/each}
    </tbody>
  </table>
{/if}
{#if findings.length > rowsMax}
  <div class="footer">
    <button type="button" onclick={() => (rowsMax = Infinity)}>Show all {findings.length}</button>
  </div>
{/if}

<style>
  th:first-child {
    width: 45%;
  }
</style>
