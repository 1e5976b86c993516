/**
 * Generates the kubelet's credential provider, which presents a pod's service account token as the registry's password.
 * Source: https://kubernetes.io/docs/reference/config-api/kubelet-credentialprovider.v1/
 */

import { stringify } from "yaml";
import { manualPath } from "../terminal/manual.ts";

const PATH = "/etc/kubernetes/credential-provider.yaml";
const PLUGIN_API = "credentialprovider.kubelet.k8s.io/v1";

/** The plugin is an argument of `sh`, so that a machine needs only this one file. Neither field can contain a quote. */
const PLUGIN = String.raw`request=$(cat)
field() { printf %s "$request" | sed -n 's/.*"'"$1"'": *"\([^"]*\)".*/\1/p'; }
printf '{"apiVersion": "${PLUGIN_API}", "kind": "CredentialProviderResponse", "cacheKeyType": "Registry",
  "auth": {"%s": {"username": "pod", "password": "%s"}}}' "$(field image | cut -d/ -f1)" "$(field serviceAccountToken)"
`;

type ProviderFile = { readonly path: string; readonly content: string; readonly steps: readonly string[] };

export function credentialProvider(hosts: readonly string[], audience: string): ProviderFile {
  const provider = {
    name: "sh",
    apiVersion: PLUGIN_API,
    matchImages: hosts,
    defaultCacheDuration: "5m",
    // With `cacheType: ServiceAccount`, a pod could be given the expired token of another.
    tokenAttributes: { serviceAccountTokenAudience: audience, requireServiceAccount: true, cacheType: "Token" },
    args: ["-c", PLUGIN],
  };
  const file = { apiVersion: "kubelet.config.k8s.io/v1", kind: "CredentialProviderConfig", providers: [provider] };
  const steps = [
    `start each kubelet (1.34 or later) with --image-credential-provider-config=${PATH} --image-credential-provider-bin-dir=/bin`,
    "if it has providers already, add this one to their file, and link /bin/sh into their directory",
    `it also needs an OIDC rule in the access file and a ClusterRole, both for the audience ${audience}: see ${manualPath("docs/kubernetes.md")}`,
  ];
  return { path: PATH, content: `# ${PATH}\n${stringify(file, { lineWidth: 0 })}`, steps };
}
