/**
 * A light load on a `DeployedRegion`: crane pushes and pulls small images through the load balancer, with a pause after
 * each. crane repeats a request that has failed, so its trace is read too.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { type DeployedRegion, NAME } from "./deployed-region.ts";

const PAUSE_MS = 1_000;
const LOAD_REPOSITORY = "team/app";

/** The layer is too large to be stored with the metadata. Prints the image's name with its digest. */
const PUSH = `head -c 40000 /dev/urandom > app; tar -cf app.tar app
  crane -v append --oci-empty-base --new_layer app.tar --new_tag "$IMAGE"`;

/** crane checks the digest of each blob that it downloads. */
const PULL = "crane -v pull --format oci --annotate-ref $IMAGES pulled; cat pulled/index.json";

/** Successes, the challenge before a login, and the 404 by which a push learns what to upload. A pull fails at a 404. */
const EXPECTED_RESPONSE = /^(?:[23]\d\d |404 |401 \S+\/v2\/ )/;

export type LoadResult = {
  readonly pushes: number;
  readonly pulls: number;
  readonly requests: number;
  readonly failedCommands: readonly string[];
  readonly failedRequests: readonly string[];
};

type OciIndex = { readonly manifests: readonly { digest: string; annotations: Record<string, string> }[] };

export class PacedClients {
  /** The digest of each push that was acknowledged, by its repository and tag. */
  readonly pushed = new Map<string, string>();
  readonly #region: DeployedRegion;
  #commands = 0;
  #pushesOfLoad = 0;
  #pullsOfLoad = 0;

  /** The directory `ci` must have a login for each host that the clients use. */
  constructor(region: DeployedRegion) {
    this.#region = region;
  }

  /** Pushes a new image through the load balancer, and returns its repository and tag. */
  async push(repository: string, responses: string[] = []): Promise<string> {
    const image = `${repository}:v${this.#commands}`;
    const output = await this.#run(PUSH, { IMAGE: `${NAME}/${image}` }, responses);
    this.pushed.set(image, output.slice(output.indexOf("@") + 1).trim());
    return image;
  }

  /** Downloads the images whole. @throws unless each has the digest with which it was pushed. */
  async pull(host: string, images: readonly string[], responses: string[] = []): Promise<void> {
    const names = images.map((image) => `${host}/${image}`);
    const { manifests }: OciIndex = JSON.parse(await this.#run(PULL, { IMAGES: names.join(" ") }, responses));
    const digests = new Map(manifests.map((one) => [one.annotations["org.opencontainers.image.ref.name"], one.digest]));
    const wrong = images.filter((image) => digests.get(`${host}/${image}`) !== this.pushed.get(image));
    if (wrong.length > 0) throw new Error(`${host} served another digest for ${wrong.join(", ")}`);
  }

  /** Resolves when a push and a pull of the load have begun and ended, so those that were running have ended too. */
  async untilNextRound(): Promise<void> {
    const [pushes, pulls] = [this.#pushesOfLoad + 2, this.#pullsOfLoad + 2];
    await this.#region.until(async () => this.#pushesOfLoad >= pushes && this.#pullsOfLoad >= pulls);
  }

  /** Pushes new images, and pulls the earlier ones in turn, until `work` has ended. */
  async during(work: () => Promise<void>): Promise<LoadResult> {
    const [pushesBefore, pullsBefore] = [this.#pushesOfLoad, this.#pullsOfLoad];
    const responses: string[] = [];
    const failedCommands: string[] = [];
    const ended = new AbortController();
    const onFailure = (cause: unknown): void => void failedCommands.push(String(cause));

    const pushing = async (): Promise<void> => {
      while (!ended.signal.aborted) {
        await this.push(LOAD_REPOSITORY, responses).catch(onFailure);
        this.#pushesOfLoad += 1;
        await sleep(PAUSE_MS);
      }
    };
    const pulling = async (): Promise<void> => {
      while (!ended.signal.aborted) {
        const images = this.#nextToPull();
        if (images.length > 0) {
          await this.pull(NAME, images, responses).catch(onFailure);
          this.#pullsOfLoad += 1;
        }
        await sleep(PAUSE_MS);
      }
    };
    const load = Promise.all([pushing(), pulling()]);
    try {
      await work();
    } finally {
      ended.abort();
      await load;
    }

    return {
      pushes: this.#pushesOfLoad - pushesBefore,
      pulls: this.#pullsOfLoad - pullsBefore,
      requests: responses.length,
      failedCommands,
      failedRequests: responses.filter((response) => !EXPECTED_RESPONSE.test(response)),
    };
  }

  /** Returns a recent image and an older one. The newest is left out, because nodes of 0.5.0 may not have it yet. */
  #nextToPull(): readonly string[] {
    const images = [...this.pushed.keys()].filter((image) => image.startsWith(`${LOAD_REPOSITORY}:`)).slice(0, -1);
    const older = images[Math.floor(this.#pullsOfLoad / 2) % images.length];
    return [...new Set([images.at(-1), older])].filter((image) => image !== undefined);
  }

  /** Runs the script in an empty directory, and adds the responses in crane's trace to `responses`. */
  async #run(script: string, variables: NodeJS.ProcessEnv, responses: string[]): Promise<string> {
    this.#commands += 1;
    const directory = `client-${this.#commands}`;
    const { folder } = this.#region.machine;
    const environment = { ...variables, DOCKER_CONFIG: `${folder}/ci`, SSL_CERT_FILE: `${folder}/eu-1/ca.crt` };
    const output = await this.#region
      .shell(`mkdir ${directory}; cd ${directory}; exec 2> trace; ${script}`, environment)
      .catch(() => undefined);
    const trace = await this.#region.read(`${directory}/trace`);
    await this.#region.shell(`rm -r ${directory}`);
    responses.push(...(trace.match(/(?<=^\S+ \S+ <-- ).*/gm) ?? []));
    if (output === undefined) throw new Error(`${JSON.stringify(variables).slice(0, 200)}: ${trace.slice(-1_000)}`);
    return output;
  }
}
