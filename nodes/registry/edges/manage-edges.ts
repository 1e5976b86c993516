import type { EdgeJson, EdgesJson } from "../../../shared/api/edges.ts";
import { RegistryError } from "../../../shared/oci/errors.ts";
import { edgesTooOldToBlock } from "../../../shared/status/edges.ts";
import { type ListEdgesDeps, listEdges, shortNameOf } from "../../cluster/edges/describe-edges.ts";
import type { EdgeExchange } from "../../cluster/edges/edge-exchange.ts";

type Deps = ListEdgesDeps & { readonly edgeExchange: Pick<EdgeExchange, "refresh"> };

export class ManageEdges {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  async list(signal: AbortSignal): Promise<EdgesJson> {
    const unanswered = [...(await this.#deps.edgeExchange.refresh(signal))];
    const edges = listEdges(this.#deps);
    const tooOldToBlock = [...edgesTooOldToBlock(edges)];
    return { edges, unanswered, ...(tooOldToBlock.length > 0 && { tooOldToBlock }) };
  }

  /** Unlists an edge until its next report, by storing an entry without a status. @throws 404; 409 if ambiguous. */
  async remove(nameOrId: string, signal: AbortSignal): Promise<EdgeJson> {
    const { edges } = await this.list(signal);
    const found = edges.filter((one) => [one.id, shortNameOf(one), `${shortNameOf(one)}.${one.id}`].includes(nameOrId));
    const [edge] = found.toSorted((left, right) => Date.parse(left.lastContact) - Date.parse(right.lastContact));
    if (edge === undefined) {
      throw new RegistryError("NAME_UNKNOWN", undefined, { message: `no edge is named ${nameOrId.slice(0, 100)}` });
    }
    if (found.length > 1) {
      const message = `${found.length} edges are named ${nameOrId}`;
      const hint = `give the full name; ${edge.name} has gone longest without a report, since ${edge.lastContact}`;
      throw new RegistryError("UNSUPPORTED", { hint }, { status: 409, message });
    }
    this.#deps.edgeTable.write({ id: edge.id, answers: [] });
    await this.#deps.edgeTable.save();
    return edge;
  }
}
