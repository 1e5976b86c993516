<script lang="ts">
  import { REPOSITORIES_API } from "../../../shared/api/repositories.ts";
  import type { TagStateJson } from "../../../shared/api/tags.ts";
  import { currentTarget, undoneMove } from "../../../shared/crdt/previous-target.ts";
  import { call } from "../api/http.ts";
  import { Query } from "../state/query.svelte.ts";
  import { linkTo } from "../state/route.ts";
  import Card from "../ui/card.svelte";
  import { OUTCOMES, shorten } from "../ui/format.ts";
  import Loaded from "../ui/loaded.svelte";
  import Time from "../ui/time.svelte";
  import TokenSubject from "../ui/token-subject.svelte";
  import type { Rollback } from "./rollback.svelte.ts";

  type Props = {
    name: string;
    tag: string;
    tagState: TagStateJson | undefined;
    rollback: Rollback;
  };
  const { name, tag, tagState, rollback }: Props = $props();
  const query = new Query(() => call(REPOSITORIES_API.history, { params: { name, tag }, query: {} }));
  const targets = $derived(tagState?.rollbacks.flatMap(({ digest, refusal }) => (refusal ? [] : digest)) ?? []);
</script>

<Card title="History" hint="of the tag {tag}">
  <Loaded {query}>
    {#snippet children({ moves })}
      {const current = $derived(currentTarget(moves))}
      {const undone = $derived(undoneMove(moves))}
      {#if undone}
        <p class="note warn" role="note">The last change already went back to an earlier image.</p>
      {/if}
      <ol class="list">
        {#each moves as { to, outcome, at, actor, tokenSubject, region, followsGap }}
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
              <TokenSubject {tokenSubject} />
            </div>
            {#if to && to !== current && targets.includes(to)}
              {const isUndone = $derived(to === undone?.to)}
              {const verb = $derived(isUndone ? "Roll forward" : "Roll back")}
              <button
                type="button"
                aria-busy={rollback.action.isBusy}
                onclick={() => rollback.run({ name, tag, digest: to, current, isUndone }, verb)}
              >
                {verb}
              </button>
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
