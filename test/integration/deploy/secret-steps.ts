/** What tests do with the Secret of `cert create-secret`, and with the certificates that pods make from it. */
import { createPublicKey, X509Certificate } from "node:crypto";
import { readFile, rename, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "vitest";
import { parse } from "yaml";
import { signNodeCertificate } from "../../../nodes/platform/tls/ca.ts";
import { type } from "../../support/clients/cli-session.ts";
import type { Files, Pod, Secrets } from "../../support/deploy/chart-pods.ts";

export const PATIENCE = { timeout: 120_000, interval: 500 };

/** Saves the Secret at `path`, and returns its files. */
export async function createSecret(path: string, flags: readonly string[] = []): Promise<Files> {
  const { exitCode, out, err } = await type(["cert", "create-secret", ...flags]);
  expect(exitCode, err).toBe(0);
  await writeFile(path, out);
  const { data }: { data: Files } = parse(out);
  return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, atob(value)]));
}

export async function certificateOf(pod: Pod): Promise<X509Certificate> {
  return new X509Certificate(await readFile(join(pod.root, "tmp/peer/tls.crt")));
}

/** Resolves when the pod has loaded a certificate under the changed Secret. */
export async function replaceSecrets(pod: Pod, secrets: Secrets): Promise<void> {
  const countLoads = async (): Promise<number> =>
    (await pod.log()).split("\n").filter((line) => /"listener":"peer".*loaded a certificate/.test(line)).length;
  const before = await countLoads();
  await pod.mount(secrets);
  await expect.poll(countLoads, PATIENCE).toBeGreaterThan(before);
}

/** Gives the pod a short-lived certificate, which stands in for one that has aged. Returns when that expires. */
export async function expectRenewal(pod: Pod, node: string, secret: Files): Promise<Date> {
  const at = (name: string): string => join(pod.root, "tmp/peer", name);
  const ca = { cert: secret["ca.crt"] ?? "", key: secret["ca.key"] ?? "" };
  const key = await readFile(at("tls.key"));
  const publicKey = createPublicKey(key).export({ type: "spki", format: "der" });
  const { cert, expires } = await signNodeCertificate(ca, { node, hosts: [], publicKey }, 30_000);
  await writeFile(at("short.crt"), cert);
  await rename(at("short.crt"), at("tls.crt"));

  await expect
    .poll(async () => (await certificateOf(pod)).validToDate.getTime(), PATIENCE)
    .toBeGreaterThan(expires.getTime());
  expect(await readFile(at("tls.key"))).toEqual(key);
  return expires;
}
