<script lang="ts">
  import { nameOf } from "../../../shared/status/members.ts";
  import { type DiagramRegion, type Link, stateOfMember } from "./topology.ts";

  /** With more regions, only the links of the selected one have room for labels. */
  const FULLY_LABELLED_MAX = 4;

  type Props = { regions: readonly DiagramRegion[]; links: readonly Link[]; selected: string };
  let { regions, links, selected = $bindable() }: Props = $props();
  let chosenRegion = $state<string>();
  const focus = $derived(chosenRegion ?? regions.find(({ members }) => members.some(({ self }) => self))?.name);
  const labelled = $derived(
    links.filter(
      ({ source, target }) => regions.length <= FULLY_LABELLED_MAX || source.name === focus || target.name === focus,
    ),
  );

  function select(name: string, region = chosenRegion) {
    selected = selected === name ? "" : name;
    chosenRegion = region;
  }
</script>

<div
  class="canvas"
  style:--regions={regions.length}
  style:--nodes={Math.max(1, ...regions.map(({ members }) => members.length))}
>
  <div class={["plot", { flat: regions.length < 3 }]}>
    <svg aria-hidden="true">
      {#each links as link (link.name)}
        {const ends = $derived({
          x1: `${link.source.x}%`,
          y1: `${link.source.y}%`,
          x2: `${link.target.x}%`,
          y2: `${link.target.y}%`,
        })}
        <line {...ends} class={[link.tone, { faint: !labelled.includes(link) }]} />
        {#if link.backlog && link.tone !== "bad"}
          <line {...ends} class="flow {link.tone}" />
        {/if}
      {/each}
    </svg>
    {#each regions as region (region.name)}
      <div class="region" style:left="{region.x}%" style:top="{region.y}%">
        <h3>{region.name}</h3>
        <div class="members">
          {#each region.members as member}
            {const name = $derived(nameOf(member))}
            {const { label, tone } = $derived(stateOfMember(member))}
            <button
              type="button"
              class={tone}
              aria-label="{name}: {label}"
              aria-pressed={selected === name}
              onclick={() => select(name, region.name)}
            >
              <span class="dot">{name}</span>
              {#if tone !== "good"}
                <small>{label}</small>
              {/if}
            </button>
          {/each}
        </div>
      </div>
    {/each}
    {#each labelled as { name, label, tone, throughput, backlog, labelAt } (name)}
      <button
        type="button"
        class="link {tone}"
        style:left="{labelAt.x}%"
        style:top="{labelAt.y}%"
        aria-label="{name}: {label} {throughput} {backlog}"
        aria-pressed={selected === name}
        onclick={() => select(name)}
      >
        {label}
        {#if throughput}
          <small>{throughput}</small>
        {/if}
        {#if backlog}
          <small>{backlog}</small>
        {/if}
      </button>
    {/each}
  </div>
</div>

<style>
  .canvas {
    --list-height: calc(min(var(--nodes), 4) * 2.2rem);
    padding: calc(3.4rem + var(--list-height) / 2) 19%;
    overflow-x: auto;
    background: radial-gradient(var(--line) 1.2px, transparent 0) center / 18px 18px;
  }
  .plot {
    position: relative;
    min-width: calc((var(--regions) - 1) * 5rem);
    height: calc(var(--regions) * 4rem + var(--list-height));
  }
  .flat {
    height: 4rem;
  }
  svg {
    width: 100%;
    height: 100%;
    overflow: visible;
  }
  line {
    stroke: var(--mark);
    stroke-width: 2;
    stroke-linecap: round;
    transition: stroke 0.4s;
  }
  line:is(.bad, .neutral) {
    stroke-dasharray: 4 8;
  }
  .faint {
    opacity: 0.3;
  }
  .flow {
    stroke-width: 8;
    stroke-dasharray: 0 28;
    animation: flow 0.7s linear infinite;
  }
  @keyframes flow {
    to {
      stroke-dashoffset: -28;
    }
  }
  .region,
  .link {
    position: absolute;
    translate: -50% -50%;
    background: var(--surface);
  }
  .region {
    width: clamp(6.2rem, 14vw, 9rem);
    padding: 0.3rem;
    border: 1px solid var(--outline);
    border-radius: 0.9rem;
    box-shadow: 0 6px 20px -6px #10182833;
  }
  h3 {
    padding: 0.15rem;
    font-size: 1.1rem;
    text-align: center;
  }
  .members {
    display: grid;
    gap: 0.2rem;
    max-height: 9.5rem;
    padding: 4px;
    overflow-y: auto;
  }
  button {
    flex-direction: column;
    gap: 0;
    color: var(--tone);
    line-height: 1.3;
  }
  .members button {
    min-height: auto;
    padding: 0.4rem 0.1rem;
    border: 0;
    background: var(--tint);
    white-space: normal;
  }
  .link {
    min-height: 1.75rem;
    border-color: var(--mark);
    border-radius: 0.9rem;
    font-weight: 600;
    font-variant-numeric: tabular-nums;
  }
  small {
    font-size: 0.7rem;
    font-weight: 400;
    white-space: pre;
  }
  button:hover,
  [aria-pressed="true"] {
    box-shadow: 0 0 0 2px var(--mark);
  }
  @media (width < 48rem) {
    button {
      font-size: 0.72rem;
    }
    .link {
      padding-inline: 0.45rem;
    }
  }
</style>
