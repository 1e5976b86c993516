/** Sets up a probe for `meridian probe` and `meridian drill`. It sends nothing to the registry yet. */
import { RemoteError } from "../../platform/registry-client/remote-error.ts";
import { type HttpSettings, httpClientFor, ownLoginFor } from "../remote/connect.ts";
import { findImage, type RegistryImage } from "../remote/registry-image.ts";
import { usageError } from "../terminal/cli-error.ts";
import { warn } from "../terminal/output.ts";
import type { Session } from "../terminal/session.ts";
import type { Access } from "./probe-client.ts";
import { ProbeImage } from "./probe-image.ts";
import { Steps, type StepsDeps } from "./steps.ts";

/** Short, because a watch cannot finish until its requests to a hung node have timed out. */
export const IDLE_MS = 15_000;
export const WAIT_MS = 30_000;
/** Larger than nginx's default body limit of 1 MiB, so that the probe detects that limit. */
export const LAYER_BYTES = 2 * 1024 * 1024;

/** `wait` is in ms, and `size` in bytes. */
type ProbeSettings = HttpSettings & Pick<StepsDeps, "onStep"> & { readonly wait: number; readonly size: number };

export type Probe = {
  /** HOST/REPOSITORY */
  readonly name: string;
  readonly access: Access;
  readonly image: ProbeImage;
  readonly steps: Steps;
};

export async function prepareProbe(text: string, settings: ProbeSettings, session: Session): Promise<Probe> {
  const { client, host, repo, hasReference } = await findImage(text, settings, session);
  const name = `${client.address}/${repo}`;
  if (hasReference) throw usageError("a probe makes a tag of its own, and takes no tag or digest", `write ${name}`);
  const access = await accessTo({ host, repo }, settings, session);
  const image = await ProbeImage.create({ base: client.base, repo }, settings.size, session.signal);
  const { timeout: timeoutMs, wait: waitMs, onStep } = settings;
  return { name, access, image, steps: new Steps({ access, image, timeoutMs, waitMs, onStep }) };
}

async function accessTo(
  { host, repo }: Pick<RegistryImage, "host" | "repo">,
  options: HttpSettings,
  session: Session,
): Promise<Access> {
  const http = httpClientFor({ ...options, closesConnections: true }, session, "none");
  const credentials = await ownLoginFor(host, repo, session).catch((cause: unknown) => {
    // A locked keychain must not stop the probe of a registry that needs no login.
    if (!(cause instanceof RemoteError)) throw cause;
    warn(session, `continuing without credentials: ${cause.message}`);
    return undefined;
  });
  return { http, credentials };
}
