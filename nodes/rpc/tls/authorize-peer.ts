/** Authorizes calls from peers under mutual TLS. */
import { status } from "@grpc/grpc-js";

import { type CertificateNames, certifiedNode } from "../../../shared/cluster/certified-node.ts";
import type { NodeId } from "../../../shared/cluster/identity.ts";
import { StatusError } from "../call/status.ts";

/** Calls that let an evicted node learn of its eviction or readmission. They expose only membership data. */
const OPEN_TO_EVICTED: ReadonlySet<string> = new Set([
  "Control/Greet",
  "Control/Probe",
  "Control/TellMembers",
  "Control/CompareMembers",
]);

/** @throws {StatusError} when the claimed node name does not match the caller's certificate. */
export function expectCertified(claimed: NodeId, certificate: CertificateNames | undefined): void {
  const node = certifiedNode(certificate);
  if (node === claimed) return;
  throw new StatusError(status.UNAUTHENTICATED, `${claimed} calls with the certificate of ${node ?? "no node"}`);
}

/** @throws {StatusError} unless an evicted node may call `method`. */
export function expectOpenToEvicted(node: NodeId, method: string): void {
  if (!OPEN_TO_EVICTED.has(method)) {
    const remedy = `\`meridian members admit ${node}\` takes it back`;
    throw new StatusError(status.PERMISSION_DENIED, `${node} was evicted from the cluster, or has left; ${remedy}`);
  }
}
