<script lang="ts">
  const { tokenSubject }: { tokenSubject: string | undefined } = $props();
</script>

{#if tokenSubject}
  <p class="muted small" title="The subject of the OIDC token">{tokenSubject}</p>
{/if}

<style>
  p {
    overflow-wrap: anywhere;
  }
</style>
