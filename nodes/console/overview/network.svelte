<script lang="ts">
  import type { MemberJson } from "../../../shared/api/cluster.ts";
  import { LAB_API, type LabJson } from "../../../shared/api/lab.ts";
  import { nameOf } from "../../../shared/status/members.ts";
  import { call } from "../api/http.ts";
  import { Action } from "../state/action.svelte.ts";
  import Card from "../ui/card.svelte";
  import Problem from "../ui/problem.svelte";
  import Diagram from "./diagram.svelte";
  import { type LagJsonEntry, linksOf, regionsOf, stateOfMember } from "./topology.ts";

  type Props = { members: readonly MemberJson[]; lag: readonly LagJsonEntry[]; lab: LabJson | undefined };
  const { members, lag, lab }: Props = $props();
  const regions = $derived(regionsOf(members));
  const links = $derived(linksOf(regions, lag, lab));
  const action = new Action();

  let selected = $state("");
  const link = $derived(links.find(({ name }) => name === selected));
  const member = $derived(members.find((each) => nameOf(each) === selected));
  const others = $derived(lab?.nodes.map(({ name }) => name).filter((name) => name !== selected) ?? []);

  const run = (line: string) =>
    action.run(async () => (await call(LAB_API.command, { json: { words: line.split(" ") } })).done);
</script>

{#snippet command(label: string, line: string, isHarmful = false)}
  {#if lab}
    <button
      type="button"
      class={{ bad: isHarmful }}
      title="meridian lab {line}"
      aria-busy={action.isBusy}
      onclick={() => run(line)}
    >
      {label}
    </button>
  {/if}
{/snippet}

<Card title="Regions" hint="with round-trip time and throughput">
  {#snippet actions()}
    {@render command("Heal all links", "heal")}
  {/snippet}
  <Diagram {regions} {links} bind:selected />
  <div class="footer row">
    {#if link}
      {const pair = $derived(`${link.source.name} ${link.target.name}`)}
      <strong>{link.name}</strong>
      <span class="badge {link.tone}">{link.label}</span>
      <span class="muted">Throughput: {link.throughputByDirection}</span>
      <span class="muted grow">{link.backlog}</span>
      {@render command("Partition", `cut ${pair}`, true)}
      {@render command("Slow", `slow ${pair} 500ms 1MiB/s`)}
      {@render command("Heal", `heal ${pair}`)}
    {:else if member}
      {const { label, tone } = $derived(stateOfMember(member))}
      <strong>{selected}</strong>
      <span class="badge {tone}">{label}</span>
      <span class="muted grow">{member.self ? "serves this console" : member.address}</span>
      {#if others.length > 0}
        {@render command("Isolate", `cut ${selected} ${others.join(" ")}`, true)}
      {/if}
      <!-- The node that serves this page cannot be killed here, because the page could not restart it. -->
      {#if !member.self}
        {@render command("Kill", `kill ${selected}`, true)}
        {@render command("Restart", `restart ${selected}`)}
      {/if}
    {:else if lab}
      <p class="muted grow">
        <span class="badge info">Lab</span> Select a link to partition or slow it, or a node to kill it.
      </p>
      {@render command("Start pushes", "load 2/s")}
      {@render command("Stop pushes", "load stop")}
    {:else}
      <p class="muted">Select a link or a node for details.</p>
    {/if}
  </div>
  <Problem text={action.error} />
</Card>

<style>
  .footer {
    min-height: 3.5rem;
  }
  p .badge {
    margin-right: 0.3rem;
  }
</style>
