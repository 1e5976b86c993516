import type { CliCommand } from "../../options.ts";
import type { Session } from "../../terminal/session.ts";
import { defineStatus } from "./status.ts";
import { defineWarm } from "./warm.ts";

export function define(program: CliCommand, session: Session): void {
  const upstream = program
    .command("upstream")
    .description("The policy's upstreams are other registries, whose images the cluster fetches once and then serves.")
    .examples([
      ["meridian upstream status", "hits, bytes saved, errors and rate limits"],
      ["meridian upstream warm alpine:3", "into every region, before a rollout"],
    ]);
  defineStatus(upstream, session);
  defineWarm(upstream, session);
}
