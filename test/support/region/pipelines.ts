/**
 * Three release pipelines that use a `DeployedRegion` by its shared name, with a write concern, immutable tags and a
 * signature gate. Each pushes with one of crane, skopeo and containerd, signs, promotes, and pulls with the next client.
 */
import { messageOf } from "../../../shared/oci/errors.ts";
import { type DeployedRegion, NAME } from "./deployed-region.ts";

const CLIENTS = ["crane", "skopeo", "containerd"] as const;
type Client = (typeof CLIENTS)[number];

const ENVIRONMENT = {
  DOCKER_CONFIG: "ci",
  REGISTRY_AUTH_FILE: "ci/config.json",
  COSIGN_PASSWORD: "",
  // Sigstore's public log is out of reach.
  COSIGN_USE_SIGNING_CONFIG: "false",
  COSIGN_TLOG_UPLOAD: "false",
  COSIGN_INSECURE_IGNORE_TLOG: "true",
};
const CTR = 'ctr --address containerd.sock --namespace "$BUILD" images';
const LOGIN = '--user "ci:$(cat ci.token)"';

/** Writes `$BUILD.tar`, and prints the digest of its last layer. The first is small enough to be stored with the metadata. */
const BUILD_IMAGE = String.raw`mkdir "$BUILD"; cd "$BUILD"
  echo "$BUILD" > name; head -c 1500000 /dev/urandom > app; tar -cf name.tar name; tar -cf app.tar app
  first=$(sha256sum < name.tar | cut -c -64); last=$(sha256sum < app.tar | cut -c -64)
  printf '{"architecture":"%s","os":"linux","rootfs":{"type":"layers","diff_ids":["sha256:%s","sha256:%s"]}}' \
    "$(dpkg --print-architecture)" "$first" "$last" > config.json
  printf '[{"Config":"config.json","RepoTags":["%s"],"Layers":["name.tar","app.tar"]}]' "$STAGED" > manifest.json
  tar -cf "../$BUILD.tar" manifest.json config.json name.tar app.tar; echo "$last"`;

/** Each pushes `$BUILD.tar` as `$STAGED`. */
const PUSHES: Readonly<Record<Client, string>> = {
  crane: 'crane push "$BUILD.tar" "$STAGED"',
  skopeo: 'skopeo copy -q "docker-archive:$BUILD.tar" "docker://$STAGED"',
  containerd: `${CTR} import --no-unpack "$BUILD.tar"; ${CTR} push ${LOGIN} "$STAGED"`,
};

/** Each downloads all of `$RELEASED`, and prints its digest. */
const PULLS: Readonly<Record<Client, string>> = {
  crane: `crane pull --format oci "$RELEASED" "$BUILD.pulled"; grep -o 'sha256:[0-9a-f]*' "$BUILD.pulled/index.json"`,
  skopeo:
    'skopeo copy -q "docker://$RELEASED" "dir:$BUILD.pulled"; skopeo manifest-digest "$BUILD.pulled/manifest.json"',
  containerd: `${CTR} pull --snapshotter native ${LOGIN} "$RELEASED" >/dev/null; ${CTR} list | grep -o 'sha256:[0-9a-f]*'`,
};

export type Failure = {
  readonly at: string;
  readonly build: string;
  readonly command: string;
  readonly output: string;
};

type OnFailure = (failure: Failure) => Promise<void>;

type Build = {
  readonly client: Client;
  readonly released: string;
  /** Runs a command whose output must contain `expected`, and returns the output. */
  readonly run: (command: string, expected?: string) => Promise<string>;
};

export class Pipelines {
  /** The digest of each image that was released. */
  readonly released = new Map<string, string>();
  readonly #region: DeployedRegion;
  #builds = 0;

  private constructor(region: DeployedRegion) {
    this.#region = region;
  }

  /** `replication` adds to the keys of the policy's one rule. */
  static async setUp(region: DeployedRegion, replication: object = {}): Promise<Pipelines> {
    const { folder } = region.machine;
    await region.write(
      "containerd.toml",
      'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n',
    );
    const state = `--root ${folder}/containerd --state ${folder}/containerd-state`;
    region.machine.daemon(
      "containerd",
      `containerd --config containerd.toml --address ${folder}/containerd.sock ${state}`,
    );
    await region.shell("cosign generate-key-pair", ENVIRONMENT);
    const policy = {
      replication: [{ match: "**", writeConcern: { regions: 2 }, ...replication }],
      immutable: [{ match: "prod/**", tags: "v*" }],
      security: [{ match: "prod/**", signedBy: [await region.read("cosign.pub")] }],
    };
    await region.write("policy.json", JSON.stringify(policy));
    await region.admin("policy apply policy.json --yes");
    await region.admin("robot add ci > ci.token");
    await region.admin("access grant ci pull,push '**'");
    await region.shell(`meridian login ${NAME} -u ci --password-stdin < ci.token`, ENVIRONMENT);
    return new Pipelines(region);
  }

  /**
   * Releases builds until `work` has ended, and then one more with each client. Returns the commands that failed. Such a
   * command is repeated once when `work` has ended. @throws if it fails again.
   */
  async during(work: () => Promise<void>): Promise<readonly Failure[]> {
    const failures: Failure[] = [];
    const state = { isWorking: true };
    const working = work().finally(() => (state.isWorking = false));
    const onFailure = async (failure: Failure): Promise<void> => {
      failures.push(failure);
      await working;
    };
    const repeat = async (job: () => Promise<void>): Promise<void> => {
      while (state.isWorking) await job();
      await job();
    };
    const pipelines = CLIENTS.flatMap((client) => [
      repeat(async () => await this.#release(client, onFailure)),
      // A release spends most of its time in cosign. These keep a push under way at almost any moment.
      repeat(async () => await this.#push(this.#newBuild(client, `nightly/${client}`, onFailure))),
    ]);
    for (const result of await Promise.allSettled([working, ...pipelines])) {
      if (result.status === "fulfilled") continue;
      throw new Error(JSON.stringify(failures, undefined, 2), { cause: result.reason });
    }
    return failures;
  }

  /** Downloads a released image, and returns its digest. */
  async pull(image: string): Promise<string> {
    this.#builds += 1;
    const variables = { ...ENVIRONMENT, BUILD: `check-${this.#builds}`, RELEASED: image };
    return (await this.#region.shell(`${PULLS.crane}; rm -r "$BUILD.pulled"`, variables)).trim();
  }

  async #release(client: Client, onFailure: OnFailure): Promise<void> {
    const build = this.#newBuild(client, `staging/${client}`, onFailure);
    const { run, released } = build;
    await this.#push(build);
    const digest = await run('crane digest "$STAGED"');
    await run(`cosign sign --yes --key cosign.key ${NAME}/staging/${client}@${digest}`);
    await run('meridian promote "$STAGED" "$RELEASED"', digest);
    await run('cosign verify --key cosign.pub "$RELEASED"', digest);
    await run(`crane ls --full-ref ${NAME}/prod/${client} | grep -x "$RELEASED"`);
    const puller = CLIENTS[(CLIENTS.indexOf(client) + 1) % CLIENTS.length] ?? client;
    await run(`rm -rf "$BUILD.pulled"; ${PULLS[puller]}; rm -rf "$BUILD.pulled"`, digest);
    this.released.set(released, digest);
  }

  /** Every build moves the same tag, so a node that is behind shows the previous one. */
  async #push({ client, run }: Build): Promise<void> {
    const layer = await run(BUILD_IMAGE);
    await run(PUSHES[client]);
    await run('crane config "$STAGED"; rm -rf "$BUILD" "$BUILD.tar"', layer);
  }

  #newBuild(client: Client, repository: string, onFailure: OnFailure): Build {
    this.#builds += 1;
    const build = `${client}-${this.#builds}`;
    const released = `${NAME}/prod/${client}:v${this.#builds}`;
    const variables = { ...ENVIRONMENT, BUILD: build, STAGED: `${NAME}/${repository}:latest`, RELEASED: released };
    const attempt = async (command: string, expected: string): Promise<string> => {
      const output = (await this.#region.shell(command, variables)).trim();
      if (!output.includes(expected)) throw new Error(`expected ${expected}, but got: ${output}`);
      return output;
    };
    const run = async (command: string, expected = ""): Promise<string> =>
      await attempt(command, expected).catch(async (cause: unknown) => {
        await onFailure({ at: new Date().toISOString(), build, command, output: messageOf(cause).slice(-1_500) });
        return await attempt(command, expected);
      });
    return { client, released, run };
  }
}
