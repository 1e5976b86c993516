<script lang="ts">
  import type { MemberJson } from "../../../shared/api/cluster.ts";
  import { spacedDuration } from "../../../shared/format.ts";
  import { nameOf, versionLabel } from "../../../shared/status/members.ts";
  import Card from "../ui/card.svelte";
  import Disk from "../ui/disk.svelte";
  import { stateOfMember } from "./topology.ts";

  const { members }: { members: readonly MemberJson[] } = $props();
</script>

<Card title="Nodes">
  <table class="responsive">
    <thead>
      <tr>
        <th>Node</th>
        <th>State</th>
        <th>Uptime</th>
        <th>Version</th>
        <th>Disk</th>
      </tr>
    </thead>
    <tbody>
      {#each members as member}
        {const { label, tone } = $derived(stateOfMember(member))}
        <tr>
          <td>
            <strong>{nameOf(member)}</strong> <span class="muted small">{member.self ? "this node" : member.zone}</span>
          </td>
          <td data-label="State"><span class="badge dot {tone}">{label}</span></td>
          <td data-label="Uptime">{member.uptimeMs === undefined ? "–" : spacedDuration(member.uptimeMs)}</td>
          <td data-label="Version">{versionLabel(member) ?? "–"}</td>
          <td data-label="Disk" class="small"><Disk disk={member.disk} /></td>
        </tr>
      {/each}
    </tbody>
  </table>
</Card>
