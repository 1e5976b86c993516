<script lang="ts">
  import { ACCOUNTS_API } from "../../../shared/api/accounts.ts";
  import { call, withQuery } from "../api/http.ts";
  import Pager from "../repositories/pager.svelte";
  import { address } from "../state/address.svelte.ts";
  import { Query } from "../state/query.svelte.ts";
  import Heading from "../ui/heading.svelte";
  import Loaded from "../ui/loaded.svelte";
  import TokenSubject from "../ui/token-subject.svelte";

  /** The interval is long, because a filter may make the node read the entire log. */
  const REFRESH_MS = 15_000;
  const KINDS = [
    "access",
    "backup",
    "gc",
    "group",
    "image",
    "key",
    "login",
    "member",
    "policy",
    "providers",
    "robot",
    "secret",
    "user",
  ];

  const { isViewer }: { isViewer: boolean } = $props();
  const [actor, action, account, repository, since, until] = $derived(
    ["actor", "action", "account", "repository", "since", "until"].map((name) => address.parameter(name)),
  );
  const images = $derived(address.parameter("images") === "false" ? "false" : undefined);
  const filters = $derived({ actor, action, account, repository, since, until, images } as const);
  const isFiltered = $derived(Object.values(filters).some(Boolean));
  const query = new Query(
    () => call(ACCOUNTS_API.audit, { query: { n: "25", last: address.list.last, ...filters } }),
    REFRESH_MS,
  );

  /** Puts the form's filters into the URL. Its time fields are in UTC, like the table. */
  function filter(event: SubmitEvent & { currentTarget: HTMLFormElement }): void {
    event.preventDefault();
    const fields = [...new FormData(event.currentTarget)].map(([name, value]) => {
      const text = String(value).trim();
      return [name, text !== "" && (name === "since" || name === "until") ? `${text}Z` : text];
    });
    location.hash = withQuery(address.path, Object.fromEntries(fields));
  }
</script>

<Heading title="Audit log">{isViewer ? "All regions" : "Repositories that you may view"}, newest first</Heading>
<form class="card padded fields" aria-label="Filter the audit log" onsubmit={filter}>
  <label>Actor<input name="actor" value={actor} placeholder="user or robot"></label>
  <label>Action<input name="action" value={action} list="audit-actions" placeholder="user.add"></label>
  <datalist id="audit-actions">
    {#each KINDS as kind (kind)}
      <option value={kind}></option>
    {/each}
  </datalist>
  <label>About account<input name="account" value={account} placeholder="name"></label>
  <label>About repository<input name="repository" value={repository} placeholder="team/**"></label>
  <label class="time">From (UTC)<input type="datetime-local" name="since" value={since?.replace("Z", "")}></label>
  <label class="time">Before (UTC)<input type="datetime-local" name="until" value={until?.replace("Z", "")}></label>
  <label class="row"><input type="checkbox" name="images" value="false" checked={images === "false"}>Hide images</label>
  <button type="submit" class="primary">Filter</button>
  {#if isFiltered}
    <a class="button" href="#/audit">Clear</a>
  {/if}
</form>
<div class="card">
  <Loaded {query}>
    {#snippet children({ entries, next })}
      {#if entries.length === 0 && isFiltered}
        <p class="empty">
          <strong>No entry matches</strong>
          {isViewer ? "The whole log was searched." : "You see only entries about your repositories."}
        </p>
      {:else if entries.length === 0}
        <p class="empty"><strong>No entries</strong>Administrative changes, deletes and rollbacks appear here.</p>
      {:else}
        <table class="responsive">
          <thead>
            <tr>
              <th>Time (UTC)</th>
              <th>Actor</th>
              <th>Action</th>
              <th>Subject</th>
            </tr>
          </thead>
          <tbody>
            {#each entries as entry}
              {const { at, node, subject, detail } = $derived(entry)}
              <tr>
                <td><time class="nowrap" datetime={at}>{at.slice(0, 19).replace("T", " ")}</time></td>
                <td data-label="Actor">
                  <a href={address.linkWith({ actor: entry.actor, last: "" })}>{entry.actor}</a>
                  <p class="muted small nowrap">at {node}</p>
                  <TokenSubject tokenSubject={entry.tokenSubject} />
                </td>
                <td data-label="Action">
                  <a href={address.linkWith({ action: entry.action, last: "" })}
                    ><code class="nowrap">{entry.action}</code></a
                  >
                </td>
                <td data-label="Subject" class="subject">
                  {subject}
                  <p class="muted small">{detail}</p>
                </td>
              </tr>
            {/each}
          </tbody>
        </table>
      {/if}
      <Pager {next} />
    {/snippet}
  </Loaded>
</div>

<style>
  form .time {
    flex-basis: 13rem;
  }
  form .row {
    flex: none;
  }
  [data-label="Actor"] {
    min-width: 9rem;
  }
  .subject {
    grid-column: 1 / -1;
  }
</style>
