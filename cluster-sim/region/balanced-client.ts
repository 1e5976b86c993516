/** A client of one repository whose load balancer sends each request to the next node that passes its health check. */
import type { Node } from "../../nodes/node.ts";
import { type Digest, digestOf } from "../../shared/oci/digest.ts";
import { RegistryError, type RegistryErrorCode } from "../../shared/oci/errors.ts";
import { parseReference, type RepositoryName } from "../../shared/oci/reference.ts";
import { referrersAt } from "../checkers/convergence.ts";
import { EVERYTHING } from "../checkers/shown-images.ts";
import { type NodeHost, ProcessGoneError } from "../host/node-host.ts";
import type { Image } from "../model/images.ts";

const { signal } = new AbortController();
const actor = "client";
const NO_CONDITION: Precondition = { oneOf: undefined, noneOf: undefined };

type Precondition = { readonly oneOf: "any" | undefined; readonly noneOf: "any" | undefined };

type Host = Pick<NodeHost, "name" | "node" | "ask" | "expectAlive">;

export class BalancedClient {
  readonly repo: RepositoryName;
  readonly #hosts: readonly Host[];
  #turn: number;
  #lastNode = "no node";

  constructor(repo: RepositoryName, hosts: readonly Host[], firstTurn = 0) {
    this.repo = repo;
    this.#hosts = hosts;
    this.#turn = firstTurn;
  }

  /** The node that got the last request. */
  get lastNode(): string {
    return this.#lastNode;
  }

  async push(image: Image, reference: string): Promise<void> {
    await this.pushParts(image);
    await this.putManifest(image, reference);
  }

  async pushParts({ blobs, children }: Image): Promise<void> {
    for (const blob of blobs) await this.upload(blob);
    for (const child of children) await this.push(child, child.digest);
  }

  async putManifest({ bytes }: Image, reference: string, precondition = NO_CONDITION): Promise<void> {
    const name = { repo: this.repo, reference: parseReference(reference), tags: [] };
    const request = { ...name, bytes, contentType: undefined, precondition, actor };
    await this.#send(async ({ operations }) => await operations.pushManifest.run(request, signal));
  }

  async upload(blob: Uint8Array): Promise<void> {
    const request = { repo: this.repo, digest: digestOf(blob), body: once(blob), actor };
    await this.#send(async ({ operations }) => await operations.pushBlob(request, signal));
  }

  async deleteManifest(reference: string): Promise<void> {
    const request = { repo: this.repo, reference: parseReference(reference), actor };
    await this.#send(async ({ operations }) => await operations.deleteManifest(request));
  }

  async deleteBlob(blob: Uint8Array): Promise<void> {
    const request = { repo: this.repo, digest: digestOf(blob), actor };
    await this.#send(async ({ operations }) => await operations.deleteBlob(request, signal));
  }

  async resolve(reference: string): Promise<Digest | undefined> {
    const read = this.#send(
      async ({ operations }) => await operations.pullManifest.run(this.repo, parseReference(reference)),
    );
    return (await unless("MANIFEST_UNKNOWN", read))?.digest;
  }

  async tags(): Promise<readonly string[]> {
    const read = this.#send(async ({ operations }) => await operations.listTags(this.repo, EVERYTHING));
    return (await unless("NAME_UNKNOWN", read))?.entries ?? [];
  }

  async referrers(subject: Image): Promise<readonly Digest[]> {
    return await this.#send(async (node) => await referrersAt(node, this.repo, subject.digest));
  }

  async hasBlob(blob: Uint8Array): Promise<boolean> {
    const read = this.#send(async ({ operations }) => await operations.headBlob.run(this.repo, digestOf(blob), signal));
    return (await unless("BLOB_UNKNOWN", read)) !== undefined;
  }

  /** Takes the steps of the request pipeline that do not concern HTTP. */
  async #send<Result>(request: (node: Node) => Promise<Result>): Promise<Result> {
    const healthy = this.#hosts.filter(({ node }) => node !== undefined && isGreen(node));
    const host = healthy[this.#turn % healthy.length];
    if (host === undefined) throw new ProcessGoneError("no node passes the health check");
    this.#turn += 1;
    this.#lastNode = host.name;
    return await host.ask(async (node) => {
      await node.operations.neighbourCatchUp.wait();
      const result = await request(node);
      host.expectAlive(node);
      return result;
    });
  }
}

/** A load balancer may not notice a short restart, so a node that is catching up gets requests too. */
function isGreen(node: Node): boolean {
  const { isStarted, checks, traffic } = node.health();
  return isStarted && [...checks, ...traffic].every(({ name, isPassing }) => isPassing || name === "catch-up");
}

async function unless<Result>(code: RegistryErrorCode, read: Promise<Result>): Promise<Result | undefined> {
  try {
    return await read;
  } catch (cause) {
    if (cause instanceof RegistryError && cause.code === code) return undefined;
    throw cause;
  }
}

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}
