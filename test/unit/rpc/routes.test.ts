import { describe, expect, test } from "vitest";
import { Routes } from "../../../nodes/rpc/tunnel/routes.ts";
import { parseNodeId, parseRegion } from "../../../shared/cluster/identity.ts";
import type { ClusterMember, MemberStatus } from "../../../shared/cluster/member.ts";
import { describedAs } from "../../support/fixtures/members.ts";
import { nodeInfo } from "../../support/fixtures/rpc-fixture.ts";

function member(node: string, features: readonly string[], status: MemberStatus = "alive"): ClusterMember {
  const { advertise, ...info } = nodeInfo(node);
  const addresses = { address: advertise.peer, registry: advertise.registry };
  return { ...describedAs("eu"), ...info, ...addresses, features, status, isSelf: false, incarnation: 1, sinceMs: 0 };
}

function routesInEu(...members: readonly ClusterMember[]): Routes {
  const routes = new Routes(parseRegion("eu"));
  routes.follow({ members: () => members, onChanged: () => () => undefined });
  return routes;
}

describe("the route to an address", () => {
  const routes = routesInEu(
    member("eu-2", ["tunnel"]),
    member("us-1", ["ca-key", "tunnel"]),
    member("ap-1", []),
    member("dc-1", ["dial-out"]),
  );

  test.each([
    ["eu-2.example:7000", { kind: "direct" }],
    ["ap-1.example:7000", { kind: "direct" }],
    ["unknown.example:7000", { kind: "direct" }],
    ["us-1.example:7000", { kind: "tunnel", url: "http://us-1.example:5000", node: "us-1" }],
    ["dc-1.example:7000", { kind: "dial-out", node: "dc-1" }],
    ["https://us.example", { kind: "tunnel", url: "https://us.example", node: undefined }],
  ])("%s is %j", (address, route) => {
    expect(routes.to(address, undefined)).toEqual(route);
  });

  test("of a member that is dialled before the listeners hear of it is the one that the member has announced", () => {
    const members: ClusterMember[] = [];
    const early = new Routes(parseRegion("eu"));
    early.follow({ members: () => members, onChanged: () => () => undefined });

    members.push(member("us-1", ["tunnel"]));

    expect(early.to("us-1.example:7000", undefined)).toMatchObject({ kind: "tunnel", node: "us-1" });
  });

  test("through a region's URL names the node that has answered there", () => {
    expect(routes.to("https://us.example", parseNodeId("us-2"))).toMatchObject({ node: "us-2" });
  });
});

describe("a handshake", () => {
  const claim = nodeInfo("us-9", { inbound: "tunnel", advertise: { peer: "us-1.example:7000", registry: "http://x" } });

  test("cannot redirect a member's address", () => {
    const routes = routesInEu(member("us-1", []));

    routes.noteHandshake(claim);

    expect(routes.to("us-1.example:7000", undefined)).toEqual({ kind: "direct" });
  });

  test("gives the route to an address that only a former member had", () => {
    const routes = routesInEu(member("us-1", [], "left"));

    routes.noteHandshake(claim);

    expect(routes.to("us-1.example:7000", undefined)).toEqual({ kind: "tunnel", url: "http://x", node: "us-9" });
  });

  test("makes no node a target of tunnels", () => {
    const routes = routesInEu();

    routes.noteHandshake(nodeInfo("eu-2", { inbound: "tunnel" }));

    expect(routes.tunnelTarget("eu-2")).toBeUndefined();
  });
});

describe("a caller that only dials out", () => {
  const caller = nodeInfo("ap-1", { inbound: "dial-out" });

  test("is refused while a member of another region does, even a dead one", () => {
    const routes = routesInEu(member("dc-1", ["dial-out"], "dead"), member("ap-1", []));

    expect(() => routes.expectOneDialOutRegion(caller)).toThrow("region dc has peers.dialOut already");
    expect(() => routes.expectOneDialOutRegion(nodeInfo("ap-1"))).not.toThrow();
  });

  test.each([
    ["that member was evicted", [member("dc-1", ["dial-out"], "evicted")]],
    ["both have joined already", [member("dc-1", ["dial-out"]), member("ap-2", ["dial-out"])]],
  ])("is accepted if %s", (_, members) => {
    expect(() => routesInEu(...members).expectOneDialOutRegion(caller)).not.toThrow();
  });
});
