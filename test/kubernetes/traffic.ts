/** Clients of all regions, and the tags that they have pushed. */
import { setTimeout as delay } from "node:timers/promises";
import { expect } from "vitest";

import { type Content, layer } from "../support/fixtures/oci-fixtures.ts";
import { ServiceClient } from "./service-client.ts";
import type { WalkThrough } from "./walk-through.ts";

const PERIOD_MS = 500;

export const layerOf = (tag: string): Content => layer(tag, 300_000);

export class Traffic {
  readonly pushed: string[] = [];
  readonly #regions: readonly string[];
  readonly #ca: string;
  readonly #login: string;

  /** Adds a robot, and pushes the tag `first`. `shell` has an administrator's login, and the CA in `certs/`. */
  static async begin(shell: WalkThrough, regions: readonly string[]): Promise<Traffic> {
    const login = `traffic:${await shell.type("meridian robot add traffic")}`;
    await shell.type("meridian access grant traffic pull,push '**'");
    const traffic = new Traffic(regions, await shell.type("cat certs/ca.crt"), login);
    await traffic.push("eu", "first");
    return traffic;
  }

  private constructor(regions: readonly string[], ca: string, login: string) {
    this.#regions = regions;
    this.#ca = ca;
    this.#login = login;
  }

  clientOf(region: string): ServiceClient {
    return new ServiceClient(region, this.#ca, this.#login);
  }

  async push(region: string, tag: string): Promise<void> {
    await this.clientOf(region).push(tag, layerOf(tag));
    this.pushed.push(tag);
  }

  /** @throws unless every region serves each of the tags. */
  async pullAll(tags: readonly string[] = this.pushed): Promise<void> {
    for (const tag of tags) {
      await Promise.all(this.#regions.map(async (region) => await this.clientOf(region).pull(tag, layerOf(tag))));
    }
  }

  /** Pulls in all regions and pushes to us for as long as `work` takes. Returns the failures. */
  async during(name: string, work: () => Promise<unknown>): Promise<string[]> {
    const ended = new AbortController();
    const failures: string[] = [];
    const repeat = async (what: string, once: (count: number) => Promise<void>) => {
      let count = 0;
      for (; !ended.signal.aborted; count += 1) {
        await once(count).catch((error: unknown) =>
          failures.push(`${new Date().toISOString()} ${what}: ${String(error)}`),
        );
        await delay(PERIOD_MS);
      }
      expect(count, what).toBeGreaterThan(3);
      return `${count} ${what}`;
    };
    const pullIn = (region: string) => async (count: number) => {
      // Every other pull takes a recent push, but not the latest: tags are eventually consistent.
      const tag = this.pushed.at(count % 2 === 0 ? -10 : count % Math.max(1, this.pushed.length - 10)) ?? "first";
      await this.clientOf(region).pull(tag, layerOf(tag));
    };
    const [, ...counts] = await Promise.all([
      work().finally(() => ended.abort()),
      ...this.#regions.map(async (region) => await repeat(`pulls in ${region}`, pullIn(region))),
      repeat("pushes", async (count) => await this.push("us", `${name}-${count}`)),
    ]);
    process.stdout.write(`${name}: ${counts.join(", ")}, ${failures.length} failed\n`);
    return failures;
  }
}
