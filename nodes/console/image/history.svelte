<script lang="ts">
  import { REPOSITORIES_API } from "../../../shared/api/repositories.ts";
  import { TAGS_API } from "../../../shared/api/tags.ts";
  import { call } from "../api/http.ts";
  import { Action } from "../state/action.svelte.ts";
  import { Query } from "../state/query.svelte.ts";
  import { linkTo } from "../state/route.ts";
  import Card from "../ui/card.svelte";
  import { OUTCOMES, shorten } from "../ui/format.ts";
  import Loaded from "../ui/loaded.svelte";
  import Problem from "../ui/problem.svelte";
  import Time from "../ui/time.svelte";

  type Props = { name: string; tag: string; current: string | undefined; mayPush: boolean };
  const { name, tag, current, mayPush }: Props = $props();
  const query = new Query(() => call(REPOSITORIES_API.history, { params: { name, tag } }));
  const action = new Action();
  let warning = $state<string>();

  async function pointTo(digest: string, button: string) {
    const text = `Every region will serve ${shorten(digest)} under this tag. The history records this as a new entry.`;
    await action.run(
      async () => {
        warning = undefined;
        ({ warning } = await call(TAGS_API.rollback, { params: { name, tag }, json: { to: digest } }));
        return `${tag} points to ${shorten(digest)}`;
      },
      { title: `${button} ${name}:${tag}?`, text, button },
    );
  }
</script>

<Card title="History" hint="of the tag {tag}">
  <Problem text={action.error} />
  {#if warning}
    <p class="note warn" role="status">Warning: {warning}.</p>
  {/if}
  <Loaded {query}>
    {#snippet children({ moves })}
      {const hasConflict = $derived(moves.slice(0, 2).some(({ outcome }) => outcome === "conflict-lost"))}
      <ol class="list">
        {#each moves as { to, outcome, at, actor, region, followsGap }}
          <li class="row">
            <div class="grow">
              <div class="row">
                {#if to}
                  <a href={linkTo(`${name}@${to}`)}><code>{shorten(to)}</code></a>
                {:else}
                  Deleted
                {/if}
                <span class="badge {OUTCOMES[outcome].tone}">{OUTCOMES[outcome].label}</span>
              </div>
              <p class="muted small"><Time {at} /> by {actor} in {region}</p>
            </div>
            {#if mayPush && to && (to !== current || (hasConflict && outcome === "current"))}
              {const label = $derived(to === current ? "Keep" : "Roll back")}
              <button type="button" aria-busy={action.isBusy} onclick={() => pointTo(to, label)}>{label}</button>
            {/if}
          </li>
          {#if followsGap}
            <li class="muted">History may be incomplete here.</li>
          {/if}
        {:else}
          <li class="muted">No history.</li>
        {/each}
      </ol>
    {/snippet}
  </Loaded>
</Card>
