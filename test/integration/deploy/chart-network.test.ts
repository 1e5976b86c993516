import { Type } from "typebox";
import { describe, expect, test } from "vitest";
import { COMMIT_MS_MAX } from "../../../shared/commit-time.ts";

import { configOf, objectsIn, renderChart, SECURE_VALUES } from "../../support/deploy/chart.ts";
import { needs } from "../../support/runner/requirements.ts";

const ingress = { enabled: true, host: "eu.example.com" };
const httpRoute = { ...ingress, parentRefs: [{ name: "public" }] };
const OWN_ADDRESS = "eu-meridian-0.eu-meridian-headless.default.svc:5000";

const render = async (values: object) => await renderChart("eu", { ...SECURE_VALUES, ...values });
const ofKind = (rendered: string, kind: string) => objectsIn(rendered, Type.Object({ kind: Type.Literal(kind) }));

describe("the chart's network", needs("helm"), () => {
  test.each([
    ["externalUrl first", { ingress, externalUrl: "https://example.org:8443" }, "https://example.org:8443"],
    ["the Ingress", { ingress, tls: {}, trustedProxies: ["10.0.0.0/8"] }, "https://eu.example.com"],
    ["an insecure Ingress", { ingress, tls: {}, insecure: true }, "http://eu.example.com"],
    ["the HTTPRoute", { httpRoute }, "https://eu.example.com"],
    ["no wildcard", { ingress: { ...ingress, host: "*.example.com" } }, `https://${OWN_ADDRESS}`],
    [
      "the pod if uploads are forwarded there",
      { ingress, insecure: true, auth: {}, peers: {} },
      `https://${OWN_ADDRESS}`,
    ],
  ])("advertises %s", async (_, values, url) => {
    expect(configOf(await render(values)).advertise.registry).toBe(url);
  });

  test("lets ingress-nginx wait for the commit of the largest layer", async () => {
    expect(ofKind(await render({ ingress }), "Ingress")).toMatchObject([
      { metadata: { annotations: { "nginx.ingress.kubernetes.io/proxy-read-timeout": `${COMMIT_MS_MAX / 1000}` } } },
    ]);
  });

  test("lets layers through ingress-nginx, and keeps the user's annotations", async () => {
    const annotations = { "nginx.ingress.kubernetes.io/proxy-read-timeout": "30" };

    expect(ofKind(await render({ ingress: { ...ingress, annotations } }), "Ingress")).toHaveProperty(
      "0.metadata.annotations",
      {
        "nginx.ingress.kubernetes.io/backend-protocol": "HTTPS",
        "nginx.ingress.kubernetes.io/proxy-body-size": "0",
        "nginx.ingress.kubernetes.io/proxy-request-buffering": "off",
        "nginx.ingress.kubernetes.io/proxy-send-timeout": "900",
        ...annotations,
      },
    );
    expect(await render({ ingress, tls: {}, insecure: true })).not.toContain("backend-protocol");
  });

  test("routes from a Gateway to the clients' Service, without a timeout", async () => {
    expect(ofKind(await render({ httpRoute, service: { port: 8443 } }), "HTTPRoute")).toHaveProperty("0.spec", {
      parentRefs: [{ name: "public" }],
      hostnames: ["eu.example.com"],
      rules: [{ backendRefs: [{ name: "eu-meridian", port: 8443 }], timeouts: { request: "0s" } }],
    });
  });

  test.for([
    { requestTimeout: "1h30m", rule: { timeouts: { request: "1h30m" } } },
    { requestTimeout: "", rule: {} },
    // As after `helm upgrade --reuse-values` from a chart without the key.
    { requestTimeout: null, rule: { timeouts: { request: "0s" } } },
  ])("with the requestTimeout $requestTimeout gives the HTTPRoute $rule", async ({ requestTimeout, rule }) => {
    const rendered = await render({ httpRoute: { ...httpRoute, requestTimeout }, service: { port: 8443 } });

    expect(ofKind(rendered, "HTTPRoute")).toHaveProperty("0.spec.rules", [
      { backendRefs: [{ name: "eu-meridian", port: 8443 }], ...rule },
    ]);
  });

  test("serves the shared host beside the region's, under one certificate or two", async () => {
    const sharedUrl = "https://Registry.example.com:8443/";
    const [own, shared] = ["eu.example.com", "registry.example.com"];
    const one = await render({ sharedUrl, httpRoute, ingress: { ...ingress, tlsSecret: "both" } });
    const two = await render({ sharedUrl, ingress: { ...ingress, tlsSecret: "own", sharedTlsSecret: "shared" } });
    const rules = [own, shared].map((host) => ({ host, http: { paths: [{ path: "/", pathType: "Prefix" }] } }));

    expect(configOf(one).advertise).toMatchObject({ registry: `https://${own}`, shared: `https://${shared}:8443` });
    expect(ofKind(one, "HTTPRoute")).toHaveProperty("0.spec.hostnames", [own, shared]);
    expect(ofKind(one, "Ingress")).toMatchObject([{ spec: { rules, tls: [{ hosts: [own, shared] }] } }]);
    expect(ofKind(two, "Ingress")).toHaveProperty("0.spec.tls", [
      { hosts: [own], secretName: "own" },
      { hosts: [shared], secretName: "shared" },
    ]);
  });

  test.each([
    [{ sharedUrl: "registry.example.com" }, "sharedUrl"],
    [{ sharedUrl: "https://a.example.com", upstreams: { mirrorHost: "a.example.com" } }, "mirrorHost must differ"],
    [{ ingress: { ...ingress, sharedTlsSecret: "shared" } }, "needs a sharedUrl"],
    [{ sharedUrl: "https://[::1]", ingress: { ...ingress, sharedTlsSecret: "shared" } }, "needs a sharedUrl"],
  ])("refuses %j", async (values, why) => {
    await expect(render(values)).rejects.toThrow(why);
  });

  test("listens on IPv6 and keeps the clients' addresses, if asked to", async () => {
    const service = { type: "LoadBalancer", externalTrafficPolicy: "Local" };
    const ipFamilies = ["IPv6", "IPv4"];
    const rendered = await render({ ipFamilies, service, peers: { ...SECURE_VALUES.peers, hosts: ["a"], service } });
    const spec = { ipFamilies, ipFamilyPolicy: "RequireDualStack" };
    const balanced = { spec: { ...spec, ...service } };

    expect(Object.values(configOf(rendered).listen).map(({ host }) => host)).toEqual(["::", "::", "::"]);
    expect(ofKind(rendered, "Service")).toMatchObject([balanced, balanced, { spec }]);
  });

  test.each([
    ["{node}.example.com:443", "LoadBalancer", "eu-1.example.com:443", 443],
    [["192.0.2.1:30001", "192.0.2.1:30002"], "ClusterIP", "192.0.2.1:30002", 7000],
    [["[2001:db8::1]:443", "[2001:db8::2]:443"], "LoadBalancer", "[2001:db8::2]:443", 443],
  ])("takes a port in peers.hosts: %s", async (hosts, type, peer, port) => {
    const rendered = await render({ replicas: 2, peers: { ...SECURE_VALUES.peers, hosts, service: { type } } });

    const registry = "https://eu-meridian-1.eu-meridian-headless.default.svc:5000";
    expect(configOf(rendered, 1).advertise).toMatchObject({ peer, registry });
    const service = Type.Object({
      metadata: Type.Object({ name: Type.Literal("eu-meridian-1") }),
      spec: Type.Unknown(),
    });
    expect(objectsIn(rendered, service)).toMatchObject([{ spec: { ports: [{ name: "peer", port }] } }]);
  });

  test.each([
    [["a:7000", "a"], "gives eu-1 no host of its own"],
    [["a:1", "a:65536"], "not between 1 and 65535"],
    [["a:1", "a:"], "not match pattern"],
  ])("refuses the hosts %s", async (hosts, message) => {
    await expect(render({ replicas: 2, peers: { ...SECURE_VALUES.peers, hosts } })).rejects.toThrow(message);
  });

  test.each([
    [{ ingress }, "https://eu.example.com"],
    [{ externalUrl: "https://shop.example.com" }, "https://shop.example.com"],
  ])("lets an edge advertise its external URL without peer certificates", async (values, url) => {
    const rendered = await render({ ...values, peers: {}, follow: { url: "https://hub.example.com" } });

    expect(configOf(rendered).advertise.registry).toBe(url);
  });
});
