import type { ScanJson } from "../../../shared/api/scans.ts";
import { expectStatus, RegistryClient } from "../../support/clients/registry-client.ts";
import { digestOf } from "../../support/fixtures/oci-fixtures.ts";
import { MockSigstore, RELEASE } from "../../support/security/mock-sigstore.ts";
import { Signer, signatureTag } from "../../support/security/signer.ts";
import type { BenchServer } from "./contestants.ts";
import type { Dataset } from "./measure.ts";

/** Puts the stock behind a gate on signatures, and signs its image so that it passes. */
export async function enableGate(
  { address }: BenchServer,
  { repository, tag }: Dataset,
  by: "key" | "keyless",
  banCount = 0,
): Promise<void> {
  const client = new RegistryClient(address.host, address.port);
  try {
    const digest = digestOf((await client.getManifest(repository, tag)).body);
    const { signature, signer, ...root } = await signed(digest, by);
    await client.pushManifest(repository, signatureTag(digest), ...signature);
    const bans = Array.from({ length: banCount }, (_, at) => ({ digest: digestOf(Buffer.from(`${at}`)) }));
    const security = [{ match: "**", signedBy: [signer] }];
    const text = JSON.stringify({ ...root, security, ...(banCount > 0 && { bans }) });
    const headers = { "Content-Type": "application/json" };
    expectStatus(await client.put("/api/v1/policies", { headers, body: JSON.stringify({ text }) }), 200);
    const { gate }: ScanJson = JSON.parse(
      (await client.get(`/api/v1/scan?image=${repository}:${tag}`)).body.toString(),
    );
    if (gate?.blocked !== false) throw new Error(`the gate does not pass the image: ${gate?.reason}`);
  } finally {
    client.close();
  }
}

async function signed(digest: string, by: "key" | "keyless") {
  if (by === "key") {
    const signer = new Signer();
    return { signature: signer.sign(digest), signer: signer.publicKey };
  }
  const sigstore = await MockSigstore.create();
  // Without `repository`, so that 0.3.0 can be measured too.
  const signer = { issuer: RELEASE.issuer, identity: RELEASE.identity };
  return { signature: await sigstore.sign(digest, "tag"), signer, trustedRoot: sigstore.trustedRoot };
}
