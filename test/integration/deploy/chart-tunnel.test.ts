import { Type } from "typebox";
import { describe, expect, test } from "vitest";
import { parse } from "yaml";

import { ConfigMap, objectsIn, renderChart } from "../../support/deploy/chart.ts";
import { needs } from "../../support/runner/requirements.ts";

const join = ["https://eu.example.com", "https://us.example.com:8443/", "ap-0.example.com:7000"];
const ingress = { enabled: true, host: "eu.example.com" };
const BASE = { replicas: 2, reservedNodes: 3, clusterSecret: "cluster", trustedProxies: ["10.0.0.0/8"] };
const TUNNEL = { ...BASE, ingress, peers: { tunnel: true, join } };
const DIAL_OUT = { ...BASE, peers: { dialOut: true, join } };

const ofKind = (rendered: string, kind: string) => objectsIn(rendered, Type.Object({ kind: Type.Literal(kind) }));
const configsIn = (rendered: string): unknown[] =>
  Object.values(objectsIn(rendered, ConfigMap)[0]?.data ?? {}).map((text): unknown => parse(text));

describe("the chart's tunnels", needs("helm"), () => {
  test.each([
    ["tunnel", TUNNEL],
    ["dialOut", DIAL_OUT],
  ])("with peers.%s, a node has routes to its siblings, also to later ones, and no Service", async (key, values) => {
    const rendered = await renderChart("eu", values);
    const pod = (index: number) => `eu-meridian-${index}.eu-meridian-headless.default.svc:7000`;

    expect(configsIn(rendered)[0]).toMatchObject({
      peers: { [key]: true },
      join: [...join, pod(1)],
      routes: [`eu-1=${pod(1)}`, `eu-2=${pod(2)}`],
    });
    expect(ofKind(rendered, "Service")).toHaveLength(key === "tunnel" ? 3 : 2);
  });

  test("nodes advertise different addresses, although their releases have the same name and namespace", async () => {
    const releases = [
      TUNNEL,
      { ...TUNNEL, region: "us", externalUrl: "https://[2001:db8::1]:8443/" },
      { ...DIAL_OUT, region: "ap" },
      // A copy in which somebody forgot to change the region.
      { ...TUNNEL, ingress: { ...ingress, host: "copy.example.com" } },
    ];

    const rendered = await Promise.all(releases.map(async (values) => await renderChart("eu", values)));

    const peers = [
      "eu-1.eu.example.com.invalid:7000",
      "us-1.2001-db8-1-8443.invalid:7000",
      "ap-1.default.invalid:7000",
      "eu-1.copy.example.com.invalid:7000",
    ];
    expect(rendered.map((text) => configsIn(text)[1])).toMatchObject(peers.map((peer) => ({ advertise: { peer } })));
  });

  test("the Ingress and the HTTPRoute lead /peer/ to pods that are not ready, and nothing else", async () => {
    const httpRoute = { ...ingress, parentRefs: [{ name: "public" }], requestTimeout: "1h" };
    const rendered = await renderChart("eu", { ...TUNNEL, httpRoute, sharedUrl: "https://example.com" });
    const path = (prefix: string, name: string) => ({ path: prefix, backend: { service: { name } } });

    expect(ofKind(rendered, "Ingress")).toMatchObject([
      {
        spec: {
          rules: [
            { http: { paths: [path("/peer/", "eu-meridian-tunnel"), path("/", "eu-meridian")] } },
            { http: { paths: [path("/", "eu-meridian")] } },
          ],
        },
      },
    ]);
    expect(ofKind(rendered, "HTTPRoute")).toHaveProperty("0.spec.rules", [
      { backendRefs: [{ name: "eu-meridian", port: 5000 }], timeouts: { request: "1h" } },
      {
        matches: [{ path: { type: "PathPrefix", value: "/peer/" } }],
        backendRefs: [{ name: "eu-meridian-tunnel", port: 5000 }],
        timeouts: { request: "0s" },
      },
    ]);
    expect(ofKind(rendered, "Service")).toMatchObject([
      { metadata: { name: "eu-meridian" } },
      { metadata: { name: "eu-meridian-headless" } },
      {
        metadata: {
          name: "eu-meridian-tunnel",
          annotations: { "traefik.ingress.kubernetes.io/service.nativelb": "true" },
        },
        spec: { publishNotReadyAddresses: true },
      },
    ]);
    expect(ofKind(rendered, "Service")).not.toHaveProperty("0.spec.publishNotReadyAddresses");
  });

  test("dialOut overrides tunnel", async () => {
    const rendered = await renderChart("ap", { ...TUNNEL, peers: { ...TUNNEL.peers, dialOut: true } });

    expect(rendered).not.toMatch(/-tunnel|path: \/peer\//);
  });

  test("nodes trust the CAs in extraCaSecret", async () => {
    const rendered = await renderChart("eu", { ...TUNNEL, extraCaSecret: "company" });

    expect(rendered).toContain("{ name: NODE_EXTRA_CA_CERTS, value: /etc/meridian/extra-ca/ca.crt }");
    expect(rendered).toContain("{ name: extra-ca, mountPath: /etc/meridian/extra-ca, readOnly: true }");
    expect(rendered).toContain('{ name: extra-ca, secret: { secretName: "company" } }');
  });

  test.each([
    ["peers.tunnel replaces peers.hosts", { ...TUNNEL, peers: { tunnel: true, hosts: "{node}.example.com" } }],
    ["peers.dialOut replaces peers.hosts", { ...BASE, peers: { ...DIAL_OUT.peers, hosts: ["a", "b"] } }],
    ["peers.tunnel needs peer certificates", { insecure: true, ingress, peers: { tunnel: true } }],
    ["a URL in peers.join needs peer certificates", { insecure: true, peers: { join } }],
    ["needs the other regions in peers.join", { ...BASE, peers: { dialOut: true } }],
    ["needs the region's HTTPS address", { ...TUNNEL, ingress: {} }],
    ["needs the region's HTTPS address", { ...TUNNEL, externalUrl: "http://eu.example.com" }],
    ["leads to this region alone", { ...TUNNEL, sharedUrl: "https://eu.example.com/" }],
    ["an edge has no peers", { insecure: true, follow: { url: "https://example.com" }, peers: { dialOut: true } }],
    ["not match pattern", { ...TUNNEL, peers: { join: ["http://us.example.com"] } }],
    ["not match pattern", { ...TUNNEL, peers: { join: ["https://us.example.com/v2"] } }],
  ])("refuses contradictory values: %s", async (message, values) => {
    await expect(renderChart("eu", values)).rejects.toThrow(message);
  });
});
