/** `follow` makes the node an edge. See docs/reference/edges.md. */
import { type Static, Type } from "typebox";

import { globProblem } from "../../glob/syntax.ts";
import { originOf } from "../../host-port.ts";
import { FOLLOW_RULE } from "../../policy/sections/follow.ts";
import { parseUpstreamRule, type UpstreamRule } from "../../policy/sections/upstreams.ts";
import { closedObject, millisecondsOf } from "../../yaml/fields.ts";
import { section } from "../section.ts";

const { match, tags, newest, platforms, every } = FOLLOW_RULE.properties;

const FOLLOW = closedObject(
  {
    // A wrong URL is not quoted, because it may hold a password.
    url: Type.Refine(
      Type.String({ description: "The hub, whose images this node serves under their own names." }),
      (text) => originOf(text) !== undefined,
      () =>
        'must be an address such as "https://registry.example.com", without a path or credentials (those go into upstreamAuthFile)',
    ),
    match: Type.Optional(match),
    tags,
    newest,
    platforms,
    every,
    deltas: Type.Optional(
      Type.Boolean({ description: "Download only what has changed in a gzip layer. For links below 25 Mbit/s." }),
    ),
  },
  { description: "Makes this node an edge: a read-only copy of another registry, with no peers." },
);

export const EDGE = section({
  keys: { follow: Type.Optional(FOLLOW) },
  read: ({ follow }, report) => {
    for (const [key, kind] of [
      ["match", "repository"],
      ["tags", "tag"],
    ] as const) {
      const pattern = follow?.[key];
      const message = pattern === undefined ? undefined : globProblem(pattern, kind);
      if (message !== undefined) report({ path: ["follow", key], message });
    }
    if (follow?.every !== undefined && millisecondsOf(follow.every) < 1_000) {
      report({ path: ["follow", "every"], message: "must be at least 1s" });
    }
    return { follow };
  },
});

/** The upstream that an edge adds to its policy. */
export function hubRule({ url, deltas: _deltas, ...rule }: Static<typeof FOLLOW>): UpstreamRule {
  const allow = rule.match ?? "**";
  return parseUpstreamRule({ prefix: "", url, allow, follow: [{ ...rule, match: allow, prune: true }] }, 0);
}
