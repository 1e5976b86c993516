import { Type } from "typebox";

import type { MemberLabels } from "../../cluster/member.ts";
import { bytesOf, closedObject, nameField, sizeField } from "../../yaml/fields.ts";
import { section } from "../section.ts";

export const LABELS = section({
  keys: {
    labels: Type.Optional(
      closedObject(
        {
          zone: Type.Optional(
            nameField({ description: "Failure domain within the region: nodes of one zone fail together." }),
          ),
          role: Type.Optional(
            Type.Enum(["full"], {
              default: "full",
              description: "The node's role: full keeps and serves all layers.",
            }),
          ),
          capacity: Type.Optional(sizeField({ description: "Disk space for layers, such as 500GiB." })),
          costClass: Type.Optional(
            nameField({
              description:
                "Cost class of traffic out of this node, in the operator's own terms. It is only shown: placement ignores it.",
            }),
          ),
        },
        { description: "Labels advertised to other nodes." },
      ),
    ),
  },
  read: ({ labels: { zone = "", role, capacity, costClass = "" } = {} }): { labels: MemberLabels } => ({
    labels: {
      zone,
      role: role ?? "full",
      capacityBytes: capacity === undefined ? undefined : bytesOf(capacity),
      costClass,
    },
  }),
  write: ({ labels: { zone, role, capacityBytes, costClass } }) => ({
    labels: {
      role,
      ...(zone === "" ? {} : { zone }),
      ...(costClass === "" ? {} : { costClass }),
      ...(capacityBytes === undefined ? {} : { capacity: `${capacityBytes}B` }),
    },
  }),
});
