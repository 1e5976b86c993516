import { Type } from "typebox";

import {
  CHANGES_BURST_MAX,
  CHANGES_PER_SECOND_MAX,
  CONNECTIONS_MAX,
  CONNECTIONS_PER_CLIENT_MAX,
  UPLOAD_SESSIONS_PER_CLIENT_MAX,
} from "../../limits.ts";
import { closedObject } from "../../yaml/fields.ts";
import { section } from "../section.ts";

export const LIMITS = section({
  keys: {
    limits: Type.Optional(
      closedObject(
        {
          connections: limit(CONNECTIONS_MAX, "Maximum concurrent client connections."),
          connectionsPerClient: limit(
            CONNECTIONS_PER_CLIENT_MAX,
            "Connections from one address, unless it is in trustedProxies.",
          ),
          uploadsPerClient: limit(UPLOAD_SESSIONS_PER_CLIENT_MAX, "Maximum concurrent uploads per client address."),
          changesPerSecond: limit(
            CHANGES_PER_SECOND_MAX,
            "Tags and manifests that clients may set or delete per second, on average. Each change goes to every node.",
          ),
          changesBurst: limit(CHANGES_BURST_MAX, "Changes that this node may make in one burst."),
        },
        { description: "Resource limits for clients." },
      ),
    ),
  },
  read: ({ limits }) => ({
    limits: {
      connections: limits?.connections ?? CONNECTIONS_MAX,
      connectionsPerClient: limits?.connectionsPerClient ?? CONNECTIONS_PER_CLIENT_MAX,
      uploadsPerClient: limits?.uploadsPerClient ?? UPLOAD_SESSIONS_PER_CLIENT_MAX,
      changesPerSecond: limits?.changesPerSecond ?? CHANGES_PER_SECOND_MAX,
      changesBurst: limits?.changesBurst ?? CHANGES_BURST_MAX,
    },
  }),
});

function limit(value: number, description: string) {
  return Type.Optional(Type.Integer({ minimum: 1, maximum: 1_000_000, default: value, description }));
}
