import { Type } from "typebox";
import { describe, expect, test } from "vitest";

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

  test("listens on IPv6 and keeps the clients' addresses, if asked to", async () => {
    const service = { type: "LoadBalancer", externalTrafficPolicy: "Local" };
    const ipFamilies = ["IPv6", "IPv4"];
    const rendered = await render({ ipFamilies, service, peers: { ...SECURE_VALUES.peers, hosts: ["a"], service } });
    const spec = { ipFamilies, ipFamilyPolicy: "RequireDualStack" };
    const balanced = { spec: { ...spec, ...service } };

    expect(Object.values(configOf(rendered).listen).map(({ host }) => host)).toEqual(["::", "::", "::"]);
    expect(ofKind(rendered, "Service")).toMatchObject([balanced, balanced, { spec }]);
  });
});
