/** One edge of the scenario `edges`: its machine, its link to the hub, its checkers and its clients. */
import { parseNodeId } from "../../shared/cluster/identity.ts";
import { RegistryError } from "../../shared/oci/errors.ts";
import { type HostDeps, NodeHost } from "../host/node-host.ts";
import type { EdgeFilter } from "../model/edge-plan.ts";
import type { TagKey } from "../model/oracle.ts";
import type { HubLink } from "../network/hub-link.ts";
import type { SimUpstreams } from "../ports/sim-upstreams.ts";
import type { Checking } from "./checking.ts";
import { CurrentState } from "./current-state.ts";
import { EdgeStore, imageName } from "./edge-store.ts";
import { pull } from "./releases.ts";
import { StoredImages } from "./stored-images.ts";

type EdgeSiteDeps = Checking & HostDeps & { readonly upstreams: SimUpstreams };

export class EdgeSite {
  readonly host: NodeHost;
  readonly hasDeltas: boolean;
  readonly link: HubLink;
  readonly store: EdgeStore;
  readonly state: CurrentState;
  /** Called after each commit that changes what the edge holds. */
  readonly onCommit = new Set<() => void>();
  readonly #deps: Checking;
  #isCommitting = false;

  constructor(
    deps: EdgeSiteDeps,
    name: string,
    rule: EdgeFilter & { readonly every: string; readonly deltas: boolean },
  ) {
    this.#deps = deps;
    this.hasDeltas = rule.deltas;
    const settings = { ...deps.settings, config: { follow: { url: "https://hub.test", match: "shop/**", ...rule } } };
    const changed = (): void => this.#changed();
    const onDurable = (op: Uint8Array): void => {
      this.store.oracle.learn(op);
      changed();
    };
    const onCounted: HostDeps["onCounted"] = (metric, [result]) => {
      if (metric === "meridian_delta_copies_total") deps.count(`deltas ${result}`);
    };
    const place = { name: parseNodeId(name), region: "ap-south", aheadMs: 0 } as const;
    this.host = new NodeHost(
      { ...deps, settings, onDurable, onCounted, onNamed: changed, onRemoved: changed },
      place,
      [],
    );
    this.store = new EdgeStore(this.host, rule);
    this.state = new CurrentState(deps, this.store);
    this.link = deps.upstreams.hubLinkOf(name);
    this.link.onRequest = this.state.onRequest;
    const images = new StoredImages(deps, this.store);
    this.onCommit.add(() => images.check());
  }

  /** A tag that is stored during the whole pull must be served, whatever the link does. */
  async pull(key: TagKey): Promise<void> {
    const { host, store } = this;
    const writes = store.oracle.writesTo(key).length;
    // The node shows a commit a moment after it is durable.
    const stored = store.matches(key) && host.isQuiet ? store.served(key) : undefined;
    const pulled = await host
      .ask(async (node) => imageName(await pull(node, key.repo, key.tag)))
      .catch((cause: unknown) => {
        if (stored === undefined || !(cause instanceof RegistryError)) throw cause;
        return cause.message;
      });
    if (stored === undefined || store.oracle.writesTo(key).length > writes) return;
    if (this.#deps.hub.mayBeBlocked(stored) && pulled.includes("CVE-2099-1")) return;
    this.#deps.count("checked pulls");
    const what = (): string => `${store.describe(key)}, but a pull gets: ${pulled}`;
    this.#deps.findings.expect(pulled === imageName(stored), "a served tag is whole", what);
  }

  /** The ops of a commit are reported one by one, and only all of them together are a state. */
  #changed(): void {
    if (this.#isCommitting) return;
    this.#isCommitting = true;
    this.#deps.world.after(0, () => {
      this.#isCommitting = false;
      for (const listener of this.onCommit) listener();
    });
  }
}
