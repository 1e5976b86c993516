<script lang="ts">
  import { SSO_API } from "../../../shared/api/sso.ts";
  import { call } from "../api/http.ts";
  import { singleSignOn } from "../api/single-sign-on.svelte.ts";
  import { address } from "../state/address.svelte.ts";
  import Form from "../ui/form.svelte";
  import Heading from "../ui/heading.svelte";
  import Problem from "../ui/problem.svelte";

  const request = $derived(new URLSearchParams(address.hash.slice(address.path.length + 1)).get("request") ?? "");
  // Never prefilled from the URL: a phishing link would then need only a click.
  let code = $state("");

  async function confirm() {
    singleSignOn.error = "";
    const typed = { request, code };
    await call(SSO_API.checkCode, { json: typed });
    await singleSignOn.start(address.hash, { kind: "terminal", typed });
    return "";
  }
</script>

<section class="card stack">
  {#if singleSignOn.confirmed?.request === request}
    <Heading title="Code confirmed">You can close this page.</Heading>
    <p>Your terminal logs in as <strong>{singleSignOn.confirmed.name}</strong>.</p>
  {:else}
    <Heading title="Log in on the command line">
      Enter the code that <code class="nowrap">meridian login --sso</code> shows in your terminal. You then log in at
      your provider.
    </Heading>
    <p class="note warn">
      <strong>Did somebody send you this link or a code?</strong>
      Then close this page. Whoever ran the command gets your permissions.
    </p>
    {#if singleSignOn.error}
      <Problem text={singleSignOn.error} />
      <p class="muted small">The terminal is not logged in. Try again, or stop the command with Ctrl-C.</p>
    {/if}
    <Form button="Confirm" submit={confirm} isStacked>
      <label
        >Code
        <input bind:value={code} required autocomplete="off" autocapitalize="characters" spellcheck="false"></label
      >
    </Form>
  {/if}
</section>

<style>
  section {
    width: min(100%, 28rem);
    margin: 7vh auto;
    padding: 2rem;
    overflow-wrap: anywhere;
  }
</style>
