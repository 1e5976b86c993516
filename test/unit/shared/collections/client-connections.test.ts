import { once } from "node:events";
import { Socket } from "node:net";
import { describe, expect, test } from "vitest";
import { ClientConnections, clientOf } from "../../../../shared/collections/client-connections.ts";

/** Returns a socket that only pretends to be connected to a client at `address`. */
function connectionOf(address: string): Socket {
  return Object.defineProperty(new Socket(), "remoteAddress", { value: address });
}

describe("a client", () => {
  test.each([
    ["192.0.2.7", "192.0.2.7"],
    ["::ffff:192.0.2.7", "192.0.2.7"],
    ["2001:db8:1:2:3:4:5:6", "2001:db8:1:2::/64"],
    ["2001:db8:1:2:ffff:4:5:6", "2001:db8:1:2::/64"],
    ["2001:db8::1", "2001:db8:0:0::/64"],
    ["::1", "0:0:0:0::/64"],
    ["fe80::1%eth0", "fe80:0:0:0::/64"],
    [undefined, ""],
  ])("at %s counts as %s", (address, client) => {
    expect(clientOf(address)).toBe(client);
  });
});

describe("connections", () => {
  const LIMITS = { connections: 3, connectionsPerClient: 2 };

  test("are limited per client and in total, and a closed one makes room", async () => {
    const connections = new ClientConnections(LIMITS);
    const first = connectionOf("10.0.0.1");
    const rest = ["10.0.0.1", "10.0.0.2", "10.0.0.3"].map(connectionOf);

    expect([first, ...rest].map((socket) => connections.admit(socket) !== undefined)).toEqual([
      true,
      true,
      true,
      false,
    ]);
    await once(first.destroy(), "close");

    expect(connections.open).toBe(2);
    expect(connections.admit(connectionOf("10.0.0.1"))).toBeDefined();
  });

  test("of one client take no place from other clients, and one that leaves is counted out once", async () => {
    const connections = new ClientConnections(LIMITS);
    const first = connectionOf("10.0.0.1");
    const leave = connections.admit(first);
    connections.admit(connectionOf("10.0.0.1"));

    expect(connections.reachedLimit(connectionOf("10.0.0.1"), false)).toBe("connectionsPerClient");
    expect(connections.reachedLimit(connectionOf("10.0.0.2"), false)).toBeUndefined();
    leave?.();
    await once(first.destroy(), "close");

    expect(connections.open).toBe(1);
  });
});
