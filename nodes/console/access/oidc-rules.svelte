<script lang="ts">
  import type { OidcSectionRule } from "../../../shared/auth/oidc-section.ts";

  /** `nodes` have the rule in their own configuration. */
  const { rules }: { rules: readonly { rule: OidcSectionRule; nodes?: readonly string[] }[] } = $props();
</script>

{#if rules.length === 0}
  <p class="empty">There are no OIDC rules.</p>
{:else}
  <table class="responsive">
    <thead>
      <tr>
        <th>Account</th>
        <th>Issuer</th>
        <th>Claims</th>
        <th>Grants of the rule</th>
      </tr>
    </thead>
    <tbody>
      {#each rules as { rule, nodes }, index}
        <tr>
          <td>
            <span class="muted">{index + 1}.</span> <strong>{rule.name}</strong>
            {#if nodes}
              <div class="muted small">from {nodes.join(", ")}</div>
            {/if}
            {#if rule.session}
              <div class="muted small">sessions last {rule.session}</div>
            {/if}
          </td>
          <td data-label="Issuer">
            {rule.issuer}
            <div class="muted small">audience {rule.audience}{rule.jwks ? ", with listed keys" : ""}</div>
          </td>
          <td data-label="Claims">
            {#each Object.entries(rule.claims) as [claim, pattern] (claim)}
              <div><code>{claim}: {JSON.stringify(pattern)}</code></div>
            {/each}
          </td>
          <td data-label="Grants of the rule">
            {#each rule.grants ?? [] as { allow, match }}
              <div class="row">
                <code>{match}</code>
                {#each [allow].flat() as right}
                  <span class="badge info">{right}</span>
                {/each}
              </div>
            {:else}
              <span class="muted">only the account's</span>
            {/each}
          </td>
        </tr>
      {/each}
    </tbody>
  </table>
{/if}

<style>
  table {
    table-layout: fixed;
  }
  tr {
    grid-template-columns: 1fr;
  }
  td {
    vertical-align: baseline;
  }
</style>
