import { Type } from "typebox";
import { rateField } from "../../policy/sections/bandwidth.ts";

import { checkedString } from "../../yaml/fields.ts";
import { section } from "../section.ts";

const HOST_NAME = /^[a-z0-9](?:[a-z0-9.-]*[a-z0-9])?$/;

export const UPSTREAMS = section({
  keys: {
    upstreamAuthFile: Type.Optional(
      Type.String({
        minLength: 1,
        description: "Credentials for the policy's upstreams, as in Docker's config.json. Reloaded when it changes.",
      }),
    ),
    upstreamBandwidth: Type.Optional(
      rateField({
        description: "Bandwidth limit for this node's downloads from upstreams and its hub, such as 5MB/s.",
      }),
    ),
    mirrorHosts: Type.Optional(
      Type.Array(
        checkedString((text) => HOST_NAME.test(text), "a host name in lower case, without scheme or port"),
        {
          default: [],
          description: "Host names under which the registry's listener acts like listen.mirror.",
        },
      ),
    ),
  },
  read: ({ upstreamAuthFile, upstreamBandwidth, mirrorHosts }) => ({
    upstreamAuthFile,
    upstreamBandwidth,
    mirrorHosts,
  }),
});
