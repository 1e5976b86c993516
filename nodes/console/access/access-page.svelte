<script lang="ts">
  import type { WhoAmIJson } from "../../../shared/api/accounts.ts";
  import { isClusterViewer, isTeamViewer } from "../api/session.svelte.ts";
  import Card from "../ui/card.svelte";
  import Copy from "../ui/copy.svelte";
  import Heading from "../ui/heading.svelte";
  import Grants from "./grants.svelte";
  import Groups from "./groups.svelte";
  import LoginRules from "./login-rules.svelte";
  import Logins from "./logins.svelte";
  import PasswordButton from "./password-button.svelte";
  import Robots from "./robots.svelte";
  import Users from "./users.svelte";

  const { me }: { me: WhoAmIJson } = $props();
  const globs = $derived(
    me.admin ? [] : [...new Set(me.grants.flatMap(({ rights, match }) => (rights.includes("admin") ? match : [])))],
  );
</script>

<div class="row">
  <Heading title="Access">Accounts and permissions, for all regions</Heading>
  {#if me.accounts && !me.admin && !me.sso}
    <PasswordButton name={me.name} />
  {/if}
</div>
{#if me.accounts}
  {#if me.sso}
    <Logins />
  {/if}
  {#if isClusterViewer(me)}
    <div class="columns halves"><Users mayChange={me.admin} /><Robots isAdmin={me.admin} {globs} /></div>
    <Groups mayChange={me.admin} />
  {:else if isTeamViewer(me)}
    <Robots isAdmin={false} {globs} />
  {/if}
  <Grants mayGrant={me.admin || globs.length > 0} />
  {#if isClusterViewer(me)}
    <LoginRules />
  {/if}
{:else}
  <Card title="Authentication is disabled">
    <div class="padded stack tight">
      <p>
        Anyone who can reach this registry has full access. To enable accounts, write a password for
        <code>admin</code> to a file, and name it in a node's configuration:
      </p>
      <Copy text={"auth: { adminPasswordFile: /etc/meridian/admin-password }"} />
      <p>Or try them in a lab:</p>
      <Copy text="meridian lab up --secure" />
    </div>
  </Card>
{/if}
