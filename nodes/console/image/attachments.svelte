<script lang="ts">
  import type { AttachmentJson } from "../../../shared/api/images.ts";
  import { spacedSize } from "../../../shared/format.ts";
  import { linkTo } from "../state/route.ts";
  import Card from "../ui/card.svelte";

  const KINDS = {
    signature: "Signature",
    sbom: "SBOM",
    attestation: "Attestation",
    scan: "Scan report",
    other: "Artifact",
  };

  const { name, attachments }: { name: string; attachments: readonly AttachmentJson[] } = $props();
</script>

<Card title="Signatures and SBOMs" hint={attachments.length > 0 ? "Listed, not verified" : ""}>
  <ul class="list">
    {#each attachments as { digest, kind, platform, mediaType, sizeBytes } (digest)}
      <li>
        <div class="row">
          <a class="grow" href={linkTo(`${name}@${digest}`)}>{KINDS[kind]}{platform ? ` of ${platform}` : ""}</a>
          <span class="muted small">{spacedSize(sizeBytes)}</span>
        </div>
        <p class="muted small">{mediaType}</p>
      </li>
    {:else}
      <li class="muted">Nothing is attached to this image.</li>
    {/each}
  </ul>
</Card>
