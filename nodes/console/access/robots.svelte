<script lang="ts">
  import { ACCOUNTS_API } from "../../../shared/api/accounts.ts";
  import { call } from "../api/http.ts";
  import Card from "../ui/card.svelte";
  import Copy from "../ui/copy.svelte";
  import Dialog from "../ui/dialog.svelte";
  import Form from "../ui/form.svelte";
  import { DAY_MS } from "../ui/format.ts";
  import AccountList from "./account-list.svelte";

  let name = $state("");
  let days = $state(90);
  let added = $state<{ name: string; token: string }>();

  async function add() {
    added = await call(ACCOUNTS_API.addRobot, { json: { name: name.trim(), expiresInMs: days * DAY_MS } });
    name = "";
    return "";
  }
</script>

<Card title="Robots" hint="Programs, with a token that expires">
  <AccountList load={async () => (await call(ACCOUNTS_API.robots, {})).robots} />
  <div class="footer">
    <Form button="Add robot" submit={add}>
      <label>Name <input bind:value={name} required autocomplete="off" autocapitalize="none"></label>
      <label>Valid for days <input bind:value={days} required type="number" min="1" max="3650"></label>
    </Form>
  </div>
</Card>

{#if added}
  <Dialog title="Token of {added.name}" onclose={() => (added = undefined)}>
    <p class="muted">This is the robot's password. Copy it now: it is not shown again.</p>
    <Copy text={added.token} />
  </Dialog>
{/if}
