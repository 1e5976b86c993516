<script lang="ts">
  import { SSO_DEFAULTS } from "../../../shared/auth/sso-defaults.ts";
  import type { SsoSection } from "../../../shared/auth/sso-section.ts";

  /** `nodes` have these settings in their own configuration. */
  const { settings, nodes }: { settings?: SsoSection; nodes?: readonly string[] } = $props();
</script>

{#if settings}
  {const { issuer, clientId, clientSecret, groupsClaim, session, scopes, consoleUrls } = $derived({
    ...SSO_DEFAULTS,
    ...settings,
  })}
  <dl class="padded">
    {#if nodes}
      <dt>Nodes</dt>
      <dd><strong>{nodes.join(", ")}</strong></dd>
    {/if}
    <dt>Issuer</dt>
    <dd>{issuer}</dd>
    <dt>Client</dt>
    <dd>
      <code>{clientId}</code>
      <span class="muted small">
        {#if clientSecret === undefined}
          without a secret
        {:else if nodes}
          with a secret from a file
        {:else}
          with the secret {clientSecret}
        {/if}
      </span>
    </dd>
    <dt>Requires</dt>
    <dd>
      {#each Object.entries(settings.require ?? {}) as [claim, values] (claim)}
        <div><code>{claim}: {JSON.stringify(values)}</code></div>
      {:else}
        Nothing: everybody whom the provider knows can log in
      {/each}
    </dd>
    <dt>Groups claim</dt>
    <dd><code>{groupsClaim}</code></dd>
    <dt>Session</dt>
    <dd>{session}</dd>
    {#if scopes}
      <dt>Scopes</dt>
      <dd>{[...new Set(["openid", ...scopes])].join(", ")}</dd>
    {/if}
    <dt>Console</dt>
    <dd>{consoleUrls?.join(", ") ?? "Each node's own addresses"}</dd>
  </dl>
{:else}
  <p class="empty">Single sign-on is off.</p>
{/if}

<style>
  dl {
    display: grid;
    grid-template-columns: max-content minmax(0, 1fr);
    gap: 0.5rem 1.5rem;
    align-items: baseline;
  }
  dl:not(:first-of-type) {
    border-top: 1px solid var(--line);
  }
  dt {
    color: var(--muted);
  }
</style>
