<script lang="ts">
  import type { WhoAmIJson } from "../../../shared/api/accounts.ts";
  import { isGuest } from "../api/session.svelte.ts";
  import Copy from "../ui/copy.svelte";

  const { me }: { me: WhoAmIJson } = $props();
  const image = `${location.host}/hello:v1`;
  const CLIENTS = [
    {
      title: "Without Docker",
      client: "meridian",
      commands: [`push sample:hello ${image}`, `wait ${image} --regions all`],
    },
    { title: "With Docker", client: "docker", commands: [`tag alpine ${image}`, `push ${image}`] },
  ];
</script>

{#if isGuest(me)}
  <p class="empty"><strong>No repository is public</strong><a href="#/login">Log in to see yours</a></p>
{:else}
  <p class="empty">
    <strong>{me.admin ? "Push your first image" : "There is no repository that you may pull"}</strong>
    {me.admin
      ? "It will appear here at once."
      : "Ask an administrator for access, or push to a repository where you have permission."}
  </p>
  <div class="columns halves padded">
    {#each CLIENTS as { title, client, commands } (client)}
      <div class="stack tight">
        <h2>{title}</h2>
        {#each me.accounts ? [`login ${location.host} -u ${me.name}`, ...commands] : commands as command}
          <Copy text="{client} {command}" />
        {/each}
      </div>
    {/each}
  </div>
{/if}
