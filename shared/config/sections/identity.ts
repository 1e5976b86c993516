import { Type } from "typebox";

import { isClusterId, isNodeId, isRegion } from "../../cluster/identity.ts";
import { invariant } from "../../invariant.ts";
import { nameField } from "../../yaml/fields.ts";
import { section } from "../section.ts";

export const NODE_DEFAULT = "node-1";
const REGION_DEFAULT = "local";
const CLUSTER_DEFAULT = "meridian";
const DATA_DEFAULT = "./data";

export const IDENTITY = section({
  keys: {
    node: Type.Optional(
      nameField({
        default: NODE_DEFAULT,
        description: "Stable name of this node, unique in the cluster.",
      }),
    ),
    region: Type.Optional(nameField({ default: REGION_DEFAULT, description: "Region this node serves." })),
    cluster: Type.Optional(
      nameField({ default: CLUSTER_DEFAULT, description: "Nodes of different clusters refuse each other." }),
    ),
    data: Type.Optional(
      Type.String({
        minLength: 1,
        default: DATA_DEFAULT,
        description: "Directory for everything this node stores. A relative path follows the working directory.",
      }),
    ),
  },
  read: ({ node = NODE_DEFAULT, region = REGION_DEFAULT, cluster = CLUSTER_DEFAULT, data = DATA_DEFAULT }) => {
    invariant(isNodeId(node) && isRegion(region) && isClusterId(cluster), "the schema accepts only valid names");
    return { node, region, cluster, data };
  },
});
