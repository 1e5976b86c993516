<script lang="ts">
  import { ACCESS_SECTIONS_API } from "../../../shared/api/access-sections.ts";
  import { call } from "../api/http.ts";
  import { Query } from "../state/query.svelte.ts";
  import Card from "../ui/card.svelte";
  import Loaded from "../ui/loaded.svelte";
  import OidcRules from "./oidc-rules.svelte";
  import SsoSettings from "./sso-settings.svelte";

  type Section = { revision: string; file?: string; versions: readonly unknown[]; ofNodes: readonly unknown[] };

  const query = new Query(() => call(ACCESS_SECTIONS_API.list, {}));
</script>

{#snippet source({ revision, file, versions, ofNodes }: Section, key: string)}
  {#if versions.length > 1}
    <p class="footer note warn">
      These {versions.length} versions were applied concurrently, and each must admit a login. Apply the access file
      again to keep one.
    </p>
  {/if}
  {#if revision !== ""}
    <p class="footer muted small">
      Set for all regions by the <code>{key}</code> section{file === undefined ? "" : ` of the access file ${file}`}.
    </p>
  {:else if ofNodes.length > 0}
    <p class="footer note warn">
      Set by <code>auth.{key}</code> in the nodes' configuration. <code>meridian config migrate</code> prints it as a
      section for an access file.
    </p>
  {:else}
    <p class="footer muted small">Add an <code>{key}</code> section to an access file, and apply it.</p>
  {/if}
{/snippet}

<Card title="OIDC rules" hint="For CI jobs and workloads; the first rule that matches a token applies">
  <Loaded {query}>
    {#snippet children({ oidc })}
      {#each oidc.versions as rules}
        <OidcRules rules={rules.map((rule) => ({ rule }))} />
      {:else}
        <OidcRules rules={oidc.ofNodes} />
      {/each}
      {@render source(oidc, "oidc")}
    {/snippet}
  </Loaded>
</Card>

<Card title="Single sign-on" hint="For people">
  <Loaded {query}>
    {#snippet children({ sso })}
      {#each [...sso.versions, ...sso.ofNodes] as version}
        <SsoSettings {...version} />
      {:else}
        <SsoSettings />
      {/each}
      {@render source(sso, "sso")}
    {/snippet}
  </Loaded>
</Card>
