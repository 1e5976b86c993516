/** A cached read over a raw connection. */
import { expect } from "vitest";
import { RawConnection, type RawReply, requestHead } from "../../../support/clients/raw-http.ts";
import type { ListeningNode } from "../listening-node.ts";

export const KIB = 1024;

export async function ask(
  node: ListeningNode,
  method: string,
  target: string,
  headers: readonly string[] = [],
): Promise<RawReply> {
  return await exchange(node, method, requestHead(method, target, headers));
}

/** Also waits for the log: a client may have its answer before a TLS thread has reported it as sent. */
export async function exchange({ port, telemetry }: ListeningNode, method: string, request: string): Promise<RawReply> {
  const logged = (): number => telemetry.logs.filter(({ event }) => event === "request").length;
  const before = logged();
  using connection = await RawConnection.open(port);
  await connection.write(request);
  const reply = await connection.reply(method);
  await expect.poll(logged).toBeGreaterThan(before);
  return reply;
}
