import type { Origin } from "../../../shared/cluster/identity.ts";
import type { Floor } from "../../../shared/floor/floor.ts";
import { InvariantError } from "../../../shared/invariant.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Timer } from "../../ports/timers.ts";
import {
  type RetireReason,
  RollbackDetector,
  type RollbackEffect,
  type RollbackInput,
} from "../../protocol/replication/rollback-detector.ts";
import type { Metadata } from "../../storage/metadata/metadata.ts";
import { askPeer } from "../membership/ask-members.ts";
import type { Membership } from "../membership/membership.ts";
import { formerMembers } from "../membership/other-members.ts";
import type { PeerDirectory } from "../membership/peer-directory.ts";
import { Alarm } from "../runtime/alarm.ts";
import { Driver } from "../runtime/driver.ts";
import { Tasks } from "../runtime/tasks.ts";
import type { CleanRestart } from "./clean-restart.ts";

/** After a restart, pushes wait up to this long for a member's report. Without one, the node takes a new origin. */
const CALL_TIMEOUT_MS = 2_000;
const ROTATE_ORIGIN_RETRY_MS = 10_000;
const ROLLBACK_SUSPECTED =
  "its data directory may have been restored or copied, and it can't write under a new origin yet";
const RETIREMENT_MESSAGES = {
  contradicted: "an older data directory was restored: continuing under a new origin",
  unconfirmed: "not every member has confirmed that this node's data is up to date: continuing under a new origin",
} as const satisfies Record<RetireReason["kind"], string>;

export type RollbackCheckDeps = Pick<Ports, "clock" | "timers" | "telemetry"> & {
  readonly metadata: Metadata;
  readonly directory: Pick<PeerDirectory, "peers" | "onChanged">;
  readonly membership: Pick<Membership, "members" | "membersByAddress" | "onChanged">;
  readonly cleanRestart: Pick<CleanRestart, "isWitness" | "announce" | "observe" | "recordStop">;
  /** Called when `metadata.self` has a new origin, before anything is written under it. */
  readonly onNewOrigin: () => void;
};

/**
 * Detects a restored data directory. Defers writes until the members have reported which ops of this node they hold,
 * and switches to a new origin if they hold more than it does, or not all answer. `RollbackDetector` decides.
 */
export class RollbackCheck {
  readonly #deps: RollbackCheckDeps;
  /** The origin that the others are asked about. */
  readonly #origin: Origin;
  readonly #driver: Driver<RollbackInput, RollbackEffect>;
  readonly #alarm: Alarm;
  readonly #tasks = new Tasks();
  readonly #stopping = new AbortController();
  /** Origins that this process has retired, or is about to. */
  readonly #retired = new Set<Origin>();
  /** Whether no peer can hold an op of `#origin` that is missing here. */
  #isConfirmed = false;
  #onContradicted = (): void => undefined;
  #retry: Timer | undefined;
  #stopListening = (): void => undefined;

  constructor(deps: RollbackCheckDeps) {
    this.#deps = deps;
    const { metadata, clock } = deps;
    this.#origin = metadata.self.origin;
    const machine = new RollbackDetector(metadata.versionVector().upto(this.#origin), clock.monotonicMs());
    this.#driver = new Driver(machine, (effect) => this.#perform(effect));
    this.#alarm = new Alarm(deps, () => this.#dispatch({ kind: "woke", nowMs: this.#nowMs() }));
  }

  /** Makes all writes wait. To be called before anything can be written. */
  deferWrites(): void {
    this.#deps.metadata.writeGate.defer(() => this.#dispatch({ kind: "write", nowMs: this.#nowMs() }));
  }

  start(): void {
    this.#isConfirmed = !this.#deps.metadata.writeGate.isDeferring;
    if (this.#isConfirmed) return;
    const { directory, membership } = this.#deps;
    const unsubscribers = [directory, membership].map((source) => source.onChanged(() => this.#reportMembers()));
    this.#stopListening = () => {
      for (const end of unsubscribers) end();
    };
    this.#reportMembers();
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error("the node is shutting down"));
    this.#stopListening();
    this.#alarm.cancel();
    this.#retry?.cancel();
    await this.#tasks.ended();
    if (this.#deps.metadata.writeGate.isDeferring) this.#refuseWrites("it is shutting down");
  }

  /** Spares the next start from waiting for former members. To be called last, before the store closes. */
  async recordStop(): Promise<void> {
    const { metadata, cleanRestart } = this.#deps;
    const { origin } = metadata.self;
    const isCurrent = (this.#isConfirmed || origin !== this.#origin) && !this.#retired.has(origin);
    if (isCurrent) await cleanRestart.recordStop();
  }

  #refuseWrites(reason: string): void {
    const { writeGate } = this.#deps.metadata;
    writeGate.hold("identity", reason);
    writeGate.resume();
  }

  /** Called when a peer holds `head` ops of this node's own `origin`, and the local ones are fewer or different. */
  reportRollback(origin: Origin, head: number): void {
    this.#retire(origin, { kind: "contradicted", retained: head });
  }

  /** A floor can outlast every copy of the ops below it, and is then the only evidence that this node has written them. */
  compareWithFloor(floor: Floor | undefined): void {
    const { metadata } = this.#deps;
    const { origin } = metadata.self;
    const head = floor?.settled.upto(origin) ?? 0;
    if (head > metadata.versionVector().upto(origin)) this.reportRollback(origin, head);
  }

  /** Calls `listener` when this node turns out to run on an older copy of its data directory. */
  onContradicted(listener: () => void): void {
    this.#onContradicted = listener;
  }

  #retire(origin: Origin, trigger: RetireReason): void {
    if (trigger.kind === "contradicted") this.#onContradicted();
    if (origin !== this.#deps.metadata.self.origin || this.#retired.has(origin)) return;
    this.#retired.add(origin);
    this.#tasks.begin(async () => await this.#rotateOrigin(origin, trigger));
  }

  #dispatch(input: RollbackInput): void {
    if (!this.#stopping.signal.aborted) this.#driver.dispatch(input);
  }

  #nowMs(): number {
    return this.#deps.clock.monotonicMs();
  }

  #reportMembers(): void {
    const { directory, membership, cleanRestart } = this.#deps;
    const departed = formerMembers(membership);
    const others = membership.members().filter(({ isSelf }) => !isSelf);
    // An address that matches no member may be any member's, so it counts as departed only if all members are.
    const haveAllDeparted = others.length > 0 && others.every(({ node }) => departed.has(node));
    const byAddress = membership.membersByAddress();
    const members = directory.peers().map(({ address, reachability, nodeInfo }) => {
      const node = nodeInfo?.node ?? byAddress.get(address)?.node;
      return { peer: address, reachability, isGone: node === undefined ? haveAllDeparted : departed.has(node) };
    });
    const witnesses = others
      .map(({ node }) => node)
      .filter((node) => !departed.has(node) || cleanRestart.isWitness(node));
    this.#dispatch({ kind: "members", members, witnesses, nowMs: this.#nowMs() });
  }

  #perform(effect: RollbackEffect): void {
    switch (effect.kind) {
      case "ask":
        this.#tasks.begin(async () => await this.#queryPeer(effect.peer));
        return;
      case "wake":
        this.#alarm.setTo(effect.atMs);
        return;
      case "settle":
        this.#alarm.cancel();
        this.#stopListening();
        this.#isConfirmed = effect.doubt === undefined;
        if (effect.doubt !== undefined) this.#retire(this.#origin, effect.doubt);
        else if (this.#retired.size === 0) this.#deps.metadata.writeGate.resume();
    }
  }

  async #queryPeer(peer: string): Promise<void> {
    const { metadata, directory, cleanRestart } = this.#deps;
    const target = directory.peers().find(({ address }) => address === peer);
    const options = { timeoutMs: CALL_TIMEOUT_MS, signal: this.#stopping.signal };
    const { answer } = await askPeer(this.#deps, target, options, async (link, deadline) => {
      return await Promise.all([link.report(deadline), cleanRestart.announce(link, deadline)]);
    });
    const nowMs = this.#nowMs();
    if (answer === undefined) return this.#dispatch({ kind: "failed", peer, nowMs });
    const [report, listed] = answer;
    cleanRestart.observe(report.nodeInfo, listed);
    // The former members may have become witnesses, which must be known before this answer can end the check.
    this.#reportMembers();
    const head = Math.max(report.held.highest(this.#origin), report.parked.upto(this.#origin));
    const witnesses = report.lag.map(({ source }) => source).filter((node) => node !== metadata.self.node);
    this.#dispatch({ kind: "answered", peer, node: report.nodeInfo.node, head, witnesses, nowMs });
  }

  async #rotateOrigin(retired: Origin, trigger: RetireReason): Promise<void> {
    const { metadata, timers, telemetry, onNewOrigin } = this.#deps;
    const held = metadata.versionVector().upto(retired);
    if (metadata.fenceReason() !== undefined) return this.#refuseWrites(ROLLBACK_SUSPECTED);
    // Defer writes again: they have resumed if the rollback is found after the startup check.
    this.deferWrites();
    let origin: Origin | undefined;
    try {
      origin = await metadata.rotateOrigin(retired);
    } catch (cause) {
      if (cause instanceof InvariantError) throw cause;
      // The disk is full, or a row could not be read: writes stay blocked until a later attempt succeeds.
      this.#refuseWrites(ROLLBACK_SUSPECTED);
      telemetry.log("warn", "could not switch to a new origin yet", { problem: messageOf(cause) });
      if (this.#stopping.signal.aborted) return;
      this.#retry = timers.after(ROTATE_ORIGIN_RETRY_MS, () => {
        this.#tasks.begin(async () => await this.#rotateOrigin(retired, trigger));
      });
      return;
    }
    if (origin === undefined) {
      const problem = "a peer holds changes of this node, which has written different ones under the same numbers";
      metadata.fence(new Error(`${problem}: its data directory was restored or copied`));
      return this.#refuseWrites(ROLLBACK_SUSPECTED);
    }
    const { kind: reason, ...evidence } = trigger;
    telemetry.count("meridian_origins_sealed_total", { reason });
    telemetry.log("warn", RETIREMENT_MESSAGES[reason], { sealed: retired, held, ...evidence, origin });
    onNewOrigin();
    metadata.writeGate.lift("identity");
    metadata.writeGate.resume();
  }
}
