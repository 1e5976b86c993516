<script lang="ts">
  import { SSO_API } from "../../../shared/api/sso.ts";
  import { call } from "../api/http.ts";
  import { session } from "../api/session.svelte.ts";
  import { singleSignOn } from "../api/single-sign-on.svelte.ts";
  import logo from "../logo.svg";
  import { Action } from "../state/action.svelte.ts";
  import { address } from "../state/address.svelte.ts";
  import { Query } from "../state/query.svelte.ts";
  import Form from "../ui/form.svelte";
  import Heading from "../ui/heading.svelte";
  import Problem from "../ui/problem.svelte";

  const ssoStatus = new Query(() => call(SSO_API.offer, {}));
  const redirect = new Action();
  let name = $state("");
  let password = $state("");

  async function logIn() {
    await session.logIn(name.trim(), password);
    return "";
  }

  async function redirectToProvider() {
    await singleSignOn.start(address.path === "/login" ? address.previous : address.hash, { kind: "console" });
    return "";
  }
</script>

<section class="card stack">
  <img src={logo} alt="" width="40" height="40">
  <Heading title="Log in">Use the same account as for <code class="nowrap">docker login</code>.</Heading>
  {#if session.hasExpired}
    <p class="note warn">Your session has ended. Log in again to continue.</p>
  {/if}
  <Problem text={redirect.error || singleSignOn.error} />
  {#if ssoStatus.value?.offered}
    <button type="button" class="primary" aria-busy={redirect.isBusy} onclick={() => redirect.run(redirectToProvider)}>
      Log in with single sign-on
    </button>
    <p class="muted small">Or with an account of this registry:</p>
  {/if}
  <Form button="Log in" submit={logIn} isStacked>
    <label>Name <input bind:value={name} required autocomplete="username" autocapitalize="none"></label>
    <label>Password <input bind:value={password} required type="password" autocomplete="current-password"></label>
  </Form>
  <a href="#/repositories">Browse public repositories</a>
</section>

<style>
  section {
    width: min(100%, 25rem);
    margin: 7vh auto;
    padding: 2rem;
  }
</style>
