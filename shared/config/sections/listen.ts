import { Type } from "typebox";

import { formatHostPort, originOf, parseHostPort } from "../../host-port.ts";
import { checkedString, closedObject, validated } from "../../yaml/fields.ts";
import { quoted } from "../../yaml/problem.ts";
import { section } from "../section.ts";
import { isPeerAddress } from "./join.ts";

const LISTEN_DEFAULT = { registry: "127.0.0.1:5000", peer: "127.0.0.1:7000", ops: "127.0.0.1:9000" } as const;

export const LISTEN = section({
  keys: {
    listen: Type.Optional(
      closedObject(
        {
          registry: listener(LISTEN_DEFAULT.registry, "Where clients reach the registry, its API and its console."),
          peer: listener(LISTEN_DEFAULT.peer, "Where other nodes reach this one."),
          ops: listener(LISTEN_DEFAULT.ops, "Where metrics and health checks are served."),
          mirror: listener(
            undefined,
            "Where the default upstream is served without its prefix, for Docker's registry-mirrors.",
          ),
        },
        { description: "Addresses to listen on, each host:port; port 0 takes a free one." },
      ),
    ),
    advertise: Type.Optional(
      closedObject(
        {
          registry: Type.Optional(
            checkedString((text) => originOf(text) !== undefined, "http:// or https:// and a host", {
              description:
                "URL at which others reach this node's registry, or its region's; by default, where it listens.",
            }),
          ),
          shared: Type.Optional(
            checkedString((text) => originOf(text) !== undefined, "http:// or https:// and a host", {
              description: "URL that clients use: one name for the whole cluster, the same at every node.",
            }),
          ),
          peer: Type.Optional(
            checkedString(isPeerAddress, "host:port of one reachable address", {
              description: "host:port at which other nodes reach this one; by default, where it listens.",
            }),
          ),
        },
        { description: "Addresses advertised to clients and other nodes." },
      ),
    ),
  },
  read: ({ listen, advertise }) => {
    const address = (name: keyof typeof LISTEN_DEFAULT) =>
      validated(parseHostPort(listen?.[name] ?? LISTEN_DEFAULT[name]));
    const mirror = parseHostPort(listen?.mirror ?? "");
    return {
      listen: { registry: address("registry"), peer: address("peer"), ops: address("ops"), ...(mirror && { mirror }) },
      /** `registry` and `peer` are `undefined` where they default to the listener's address: see `advertisedBy`. */
      advertise: {
        registry: originOf(advertise?.registry ?? ""),
        shared: originOf(advertise?.shared ?? ""),
        peer: advertise?.peer,
      },
    };
  },
  write: ({ listen: { registry, peer, ops, mirror } }) => ({
    listen: {
      registry: formatHostPort(registry),
      peer: formatHostPort(peer),
      ops: formatHostPort(ops),
      ...(mirror && { mirror: formatHostPort(mirror) }),
    },
  }),
});

function listener(address: string | undefined, description: string) {
  const field = Type.String({ ...(address === undefined ? {} : { default: address }), description });
  return Type.Optional(Type.Refine(field, (text) => parseHostPort(text) !== undefined, invalidAddressMessage));
}

function invalidAddressMessage(text: string): string {
  const hint = text.startsWith(":") ? `; to listen on every address write 0.0.0.0${text.slice(0, 8)}` : "";
  return `must be host:port, such as 127.0.0.1:5000, not ${quoted(text)}${hint}`;
}
