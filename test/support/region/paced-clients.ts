/**
 * A light load on a `DeployedRegion`: crane pushes and pulls small images through the load balancer, with a pause after
 * each, and cosign signs the releases. Both repeat a request that has failed, so their traces are read too.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { invariant } from "../../../shared/invariant.ts";
import { type DeployedRegion, NAME } from "./deployed-region.ts";

const PAUSE_MS = 1_000;
/** The load pushes to both. The images of the first need a signature and must all stay, whereas retention may delete builds. */
export const RELEASES = "team/app";
export const BUILDS = "ci/app";

/** The layer is too large to be stored with the metadata. Prints the layer's hash, and the image's name with its digest. */
const PUSH = `head -c 40000 /dev/urandom > app; tar -czf app.tgz app; sha256sum app.tgz
  crane -v append --oci-empty-base --new_layer app.tgz --new_tag "$IMAGE"`;

/** Whatever cosign would ask of Sigstore's services ends at the load balancer. */
const SIGN = `COSIGN_PASSWORD= TUF_MIRROR=https://${NAME} \\
  cosign sign --verbose --yes --key ../cosign.key --use-signing-config=false --tlog-upload=false "$IMAGE"`;

/** crane checks the digest of each blob that it downloads. */
const PULL = "crane -v pull --format oci --annotate-ref $IMAGES pulled; cat pulled/index.json";

/** Prints the status of each URL. One curl takes far less time than a crane for each. */
const PROBE = String.raw`curl -sS -I --cacert "$SSL_CERT_FILE" -u "ci:$(cat ../ci.token)" -w 'status %{http_code} %{url}\n' $URLS`;

/** Successes, the challenge before a login, and the 404 by which a push learns what to upload. A pull fails at a 404. */
const EXPECTED_RESPONSE = /^(?:[23]\d\d |404 |401 \S+\/v2\/ )/;
/** At a loopback address, crane asks for `/v2/` both with and without TLS, so one of the two fails. */
const SCHEME_PROBE = /:\/\/127\.0\.0\.1:\d+\/v2\/ /;

/** The clients push as `ci`, and pull as `runtime`, because a gate lets a pusher read more. */
export type Robot = "ci" | "runtime" | "support";

export type LoadResult = {
  readonly pushes: number;
  readonly pulls: number;
  readonly requests: number;
  readonly failedCommands: readonly string[];
  readonly failedRequests: readonly string[];
};

export type Image = {
  readonly repository: string;
  readonly tag: string;
  readonly digest: string;
  readonly layerHex: string;
};

type OciIndex = { readonly manifests: readonly { digest: string; annotations: Record<string, string> }[] };

export class PacedClients {
  /** The acknowledged pushes that are not known to be deleted, oldest first. */
  readonly stored = new Set<Image>();
  readonly deleted: Image[] = [];
  /** The releases that the gate must admit, oldest first. */
  readonly signed: Image[] = [];
  /** Further images that the load pulls in each round, by host. */
  readonly alsoPulled = new Map<string, readonly Image[]>();
  readonly #region: DeployedRegion;
  #commands = 0;
  #pushesOfLoad = 0;
  #pullsOfLoad = 0;

  /** The machine must have `cosign.key`, `ci.token`, and for each robot a directory with a login for each host. */
  constructor(region: DeployedRegion) {
    this.#region = region;
  }

  storedIn(repository: string): readonly Image[] {
    return [...this.stored].filter((image) => image.repository === repository);
  }

  /** Pushes a new image, by default through the load balancer. */
  async push(repository: string, host = NAME, responses: string[] = []): Promise<Image> {
    const tag = `v${this.#commands}`;
    const output = await this.#run(PUSH, { IMAGE: `${host}/${repository}:${tag}` }, responses);
    const digest = output.slice(output.indexOf("@") + 1).trim();
    const image = { repository, tag, digest, layerHex: output.slice(0, 64) };
    this.stored.add(image);
    return image;
  }

  /** Signs the image through the load balancer. @throws unless the gate refuses it before that. */
  async sign(image: Image, responses: string[] = []): Promise<void> {
    await this.expectUnsigned(NAME, image);
    const own: string[] = [];
    await this.#run(SIGN, { IMAGE: `${NAME}/${image.repository}@${image.digest}` }, own);
    // cosign reads the blocked manifest with a token for `pull`, and asks for `push` when it is challenged.
    responses.push(...own.filter((response) => !response.startsWith("401 ")));
    this.signed.push(image);
  }

  async expectUnsigned(host: string, { repository, tag }: Image): Promise<void> {
    await this.expectRefusal(
      "runtime",
      `pull ${host}/${repository}:${tag} pulled`,
      /DENIED.*security policy.*signature/,
    );
  }

  /** Runs crane with these words. @throws unless it fails for that reason. */
  async expectRefusal(robot: Robot, words: string, reason: RegExp): Promise<void> {
    const script = `if crane ${words} 2>&1; then echo "not refused: crane ${words}" >&2; exit 1; fi`;
    const output = await this.#run(script, { DOCKER_CONFIG: `../${robot}` }, []);
    if (!reason.test(output)) throw new Error(`crane ${words} failed for another reason than ${reason}: ${output}`);
  }

  /** Gives the image a further tag. */
  async tag(host: string, image: Image, tag: string): Promise<Image> {
    await this.#run(`crane tag ${host}/${image.repository}:${image.tag} ${tag}`, {}, []);
    const tagged = { ...image, tag };
    this.stored.add(tagged);
    return tagged;
  }

  /** Deletes the image's manifest, and with it the tag, through the load balancer. */
  async delete(image: Image): Promise<void> {
    await this.#run(`crane delete ${NAME}/${image.repository}@${image.digest}`, {}, []);
    this.noteDeleted([image]);
  }

  /** From now on, the load fails if it finds one of these images. */
  noteDeleted(images: readonly Image[]): void {
    for (const image of images) this.stored.delete(image);
    this.deleted.push(...images);
  }

  /** Downloads the images whole. @throws unless each has the digest with which it was pushed. */
  async pull(
    host: string,
    images: readonly Image[],
    responses: string[] = [],
    robot: Robot = "runtime",
  ): Promise<void> {
    const nameOf = ({ repository, tag }: Image): string => `${host}/${repository}:${tag}`;
    const variables = { DOCKER_CONFIG: `../${robot}`, IMAGES: images.map(nameOf).join(" ") };
    const output = await this.#run(PULL, variables, responses);
    const { manifests }: OciIndex = JSON.parse(output);
    const digests = new Map(manifests.map((one) => [one.annotations["org.opencontainers.image.ref.name"], one.digest]));
    const wrong = images.filter((image) => digests.get(nameOf(image)) !== image.digest);
    if (wrong.length > 0) throw new Error(`another digest was served for ${wrong.map(nameOf).join(", ")}`);
  }

  /** Asks for each image by tag, and by digest unless another tag keeps it. Returns the answers that are not 404. */
  async findAny(url: string, images: readonly Image[]): Promise<readonly string[]> {
    const kept = new Set(Array.from(this.stored.difference(new Set(images)), ({ digest }) => digest));
    const urls = images.flatMap(({ repository, tag, digest }) =>
      (kept.has(digest) ? [tag] : [tag, digest]).map((reference) => `${url}/v2/${repository}/manifests/${reference}`),
    );
    const answers = (await this.#run(PROBE, { URLS: urls.join(" ") }, [])).match(/(?<=^status ).*/gm) ?? [];
    invariant(answers.length === urls.length, "curl reports each request");
    return answers.filter((answer) => !answer.startsWith("404 "));
  }

  /** Resolves when a push and a pull of the load have begun and ended, so those that were running have ended too. */
  async untilNextRound(): Promise<void> {
    const [pushes, pulls] = [this.#pushesOfLoad + 2, this.#pullsOfLoad + 2];
    await this.#region.until(async () => this.#pushesOfLoad >= pushes && this.#pullsOfLoad >= pulls);
  }

  /**
   * Until `work` has ended, one client pushes releases and builds in turn, signs the releases, and pulls each image at
   * once. Another pulls the newest release, an older one and `alsoPulled`, and asks for the deleted images.
   */
  async during(work: () => Promise<void>): Promise<LoadResult> {
    const [pushesBefore, pullsBefore] = [this.#pushesOfLoad, this.#pullsOfLoad];
    const responses: string[] = [];
    const failedCommands: string[] = [];
    const ended = new AbortController();
    const repeat = async (round: () => Promise<void>): Promise<void> => {
      while (!ended.signal.aborted) {
        await round().catch((cause: unknown) => void failedCommands.push(String(cause)));
        await sleep(PAUSE_MS);
      }
    };

    const load = Promise.all([
      repeat(async () => await this.#pushNext(responses).finally(() => (this.#pushesOfLoad += 1))),
      repeat(async () => await this.#pullNext(responses).finally(() => (this.#pullsOfLoad += 1))),
    ]);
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
      failedRequests: responses.filter((response) => !EXPECTED_RESPONSE.test(response) && !SCHEME_PROBE.test(response)),
    };
  }

  async #pushNext(responses: string[]): Promise<void> {
    const image = await this.push(this.#pushesOfLoad % 2 === 0 ? RELEASES : BUILDS, NAME, responses);
    if (image.repository === RELEASES) await this.sign(image, responses);
    await this.pull(NAME, [image], responses);
  }

  async #pullNext(responses: string[]): Promise<void> {
    await this.pull(NAME, this.#sample(this.signed), responses);
    for (const [host, images] of this.alsoPulled) await this.pull(host, images, responses);
    const found = await this.findAny(`https://${NAME}`, this.#sample(this.deleted));
    if (found.length > 0) throw new Error(`deleted images have returned: ${found.join(", ")}`);
  }

  /** Returns the last image, and in each round another of the earlier ones. */
  #sample(images: readonly Image[]): readonly Image[] {
    invariant(images.length > 0, "the load begins after a release was signed and an image was deleted");
    return images.filter((_, index) => index === images.length - 1 || index === this.#pullsOfLoad % images.length);
  }

  /** Runs the script in an empty directory, and adds the responses in crane's trace to `responses`. */
  async #run(script: string, variables: NodeJS.ProcessEnv, responses: string[]): Promise<string> {
    this.#commands += 1;
    const directory = `client-${this.#commands}`;
    const { folder } = this.#region.machine;
    const environment = { DOCKER_CONFIG: `${folder}/ci`, SSL_CERT_FILE: `${folder}/eu-1/ca.crt`, ...variables };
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
