import { ACCOUNTS_API } from "../../../../shared/api/accounts.ts";
import { UPSTREAMS_API } from "../../../../shared/api/upstreams.ts";
import { formatImageName } from "../../../../shared/oci/image-name.ts";
import { forEachAbortable } from "../../concurrently.ts";
import { hostPlatform, parsePlatform } from "../../images/platform.ts";
import {
  type CliCommand,
  IDLE_MS_DEFAULT,
  type ServerOptions,
  withOutputOptions,
  withServerOption,
} from "../../options.ts";
import { httpClientFor, resolveServer } from "../../remote/connect.ts";
import { ManagementClient } from "../../remote/management-client.ts";
import { CliError, EXIT, exitCodeOf, isUserError, type UserError } from "../../terminal/cli-error.ts";
import { printResult } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { formatLines } from "../../terminal/table.ts";
import { parseRegions, WAIT_MS_DEFAULT } from "../cluster/wait.ts";
import { cachedName } from "./cached-name.ts";
import { ALL_PLATFORMS } from "./fetch-platforms.ts";
import { type WarmContext, type Warmed, warmImage } from "./warm-image.ts";

type WarmOptions = ServerOptions & {
  readonly regions: string;
  readonly platform?: readonly string[];
  readonly refresh?: true;
};

export function defineWarm(parent: CliCommand, session: Session): void {
  withServerOption(withOutputOptions(parent.command("warm <images...>")))
    .description(
      "Fetch images from their upstreams, and wait until regions store them. Only --server is contacted, never the host in a name.",
    )
    .option("--regions <names>", "eu,us, or all that the policy allows", "all")
    .option(
      "--platform <platforms>",
      "linux/amd64,linux/arm64, or all; default: Linux on this machine's architecture",
      (text, earlier: readonly string[] | undefined) => [...(earlier ?? []), ...text.split(",")],
    )
    .option("--refresh", "check the tags at the upstream now; needs push permission")
    .waitOptions("timeout for each image", WAIT_MS_DEFAULT)
    .examples([
      ["meridian upstream warm alpine:3 registry.k8s.io/pause:3.10", "into every region"],
      ["meridian upstream warm nginx --regions ap --platform all", "every platform, into one region"],
    ])
    .action(
      async (images: readonly string[], options: WarmOptions) => await warm([...new Set(images)], options, session),
    );
}

async function warm(images: readonly string[], options: WarmOptions, session: Session): Promise<void> {
  const context = await prepare(options, session);
  const { api, platforms } = context;
  const { upstreams } = await api.request(UPSTREAMS_API.status, {}, session.signal);
  const outcomes = new Map<string, UserError | (Warmed & { readonly name: string })>();
  await forEachAbortable(images, session.signal, async (text) => {
    try {
      const name = cachedName(text, upstreams, api.host);
      outcomes.set(text, { name: formatImageName(name), ...(await warmImage(name, context)) });
    } catch (cause) {
      if (!isUserError(cause)) throw cause;
      outcomes.set(text, cause);
    }
  });

  const all = images.map((image) => ({ image, outcome: outcomes.get(image) }));
  const warmed = all.flatMap(({ image, outcome }) =>
    outcome === undefined || isUserError(outcome) ? [] : { image, ...outcome },
  );
  const failed = all.flatMap(({ image, outcome }) => (isUserError(outcome) ? { image, error: outcome } : []));
  const lines = warmed.map(
    ({ name, regions }) => `${name} (${platforms.join(", ")}) is stored in ${regions.join(", ")}`,
  );
  await printResult(session, options.format, {
    value: { platforms, warmed, failed: failed.map(({ image, error }) => ({ image, error: error.message })) },
    text: formatLines(lines),
  });
  const [first] = failed;
  if (first === undefined) return;
  const reasons = failed.map(({ image, error }) => `\n  ${image}: ${error.message}`);
  const what = `${failed.length} of ${images.length} failed${reasons.join("")}`;
  throw new CliError({ exitCode: exitCodeOf(first.error), what, where: api.host, hint: first.error.hint });
}

async function prepare(options: WarmOptions, session: Session): Promise<WarmContext> {
  const { platform: platforms = [hostPlatform()], timeout: timeoutMs } = options;
  for (const platform of platforms) if (platform !== ALL_PLATFORMS) parsePlatform(platform);
  const httpOptions = { ...options, timeout: IDLE_MS_DEFAULT };
  const [base, http] = [await resolveServer(options.server, httpOptions, session), httpClientFor(httpOptions, session)];
  const api = new ManagementClient(base, http);
  const regions = parseRegions(options.regions);
  if (regions !== "all") await expectRegions(api, regions, session.signal);
  const me = await api.request(ACCOUNTS_API.whoami, {}, session.signal);
  return { base, http, api, me, regions, platforms, timeoutMs, isRefresh: options.refresh === true, session };
}

/** Validates region names first, because a typo would cost the full timeout for each image. */
async function expectRegions(api: ManagementClient, wanted: readonly string[], signal: AbortSignal): Promise<void> {
  const known = new Set((await api.cluster(signal)).members.flatMap(({ region }) => region ?? []));
  const unknown = wanted.find((region) => !known.has(region));
  if (unknown === undefined) return;
  const hint = `use --regions with all, or some of ${[...known].toSorted().join(",")}`;
  throw new CliError({ exitCode: EXIT.usage, what: `no region is named "${unknown}"`, where: api.host, hint });
}
