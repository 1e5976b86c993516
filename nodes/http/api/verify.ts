import { VERIFY_API } from "../../../shared/api/verify.ts";
import type { RegisterKey, Version } from "../../../shared/crdt/register.ts";
import { nameInScope, scopeOf } from "../../../shared/crdt/register-kinds.ts";
import { defined } from "../../../shared/defined.ts";
import { VERIFY_TIMEOUT_MS_DEFAULT } from "../../../shared/limits.ts";
import { parseDigest } from "../../../shared/oci/digest.ts";
import type { StateDifference } from "../../cluster/anti-entropy/compare-state.ts";
import type { Route } from "../request/call.ts";
import { authorJson } from "../response/json-fields.ts";
import { apiRoute, longApiRoute } from "./api-route.ts";

/** Timeouts for checking every blob file and for counting every image's copies. The CLI waits for both. */
const CHECK_WAIT_MS = 4 * 60 * 1000;
const COUNT_WAIT_MS = 4 * 60 * 1000;

export const VERIFY_ROUTES: readonly Route[] = [
  apiRoute(VERIFY_API.state, {
    access: "manage",
    summary: "Whether the nodes are consistent, and their differences",
    handle: async ({ json, caller, signal }, { operations, self }) => {
      const { timeoutMs = VERIFY_TIMEOUT_MS_DEFAULT } = json;
      const verified = await operations.verifyState.run(timeoutMs, signal);
      const nodes = verified.map(({ node, region, verdict, differences, hasMore }) => ({
        node,
        region,
        verdict,
        differences: differences.map(differenceJson),
        more: hasMore,
      }));
      // `unheard` lists the configured peer addresses that have never responded.
      const unheard = [...operations.clusterView.unidentifiedAddresses()];
      const stores = [...(await operations.copies.checkStores.all(CHECK_WAIT_MS, signal))];
      operations.copies.census.invalidate();
      const copies = await operations.countCopies({ caller, signal }, COUNT_WAIT_MS);
      return { node: self.node, nodes, unheard, copies, stores };
    },
  }),
  longApiRoute(VERIFY_API.blobs, {
    access: "manage",
    summary: "Hashes the next blobs of one member",
    handle: async ({ json, signal }, { operations }) => {
      const request = { after: json.after === undefined ? undefined : parseDigest(json.after), isDeep: true };
      const { next, ...totals } = await operations.copies.checkStores.page(json.node, request, signal);
      return { ...totals, ...defined({ next }) };
    },
  }),
];

function differenceJson({ key, here, there }: StateDifference) {
  return {
    kind: key.kind,
    name: scopeOf(key),
    reference: nameInScope(key),
    here: here.versions.map((version) => storedValueJson(key, version)),
    there: there.versions.map((version) => storedValueJson(key, version)),
  };
}

function storedValueJson(key: RegisterKey, { hlc, author, value }: Version) {
  const linked = value.kind === "manifest" && key.kind === "manifest" ? key.digest : value.kind;
  return { value: value.kind === "tag" ? value.digest : linked, ...authorJson(hlc, author) };
}
