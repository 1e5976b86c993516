import process from "node:process";
import { messageOf } from "../../shared/oci/errors.ts";
import type { RunConfig } from "../node.ts";
import { systemClock } from "../platform/system/system-clock.ts";
import type { AuthFile } from "../platform/upstreams/auth-file.ts";
import { type ClosableExportTargets, lazyExportTargets } from "../platform/upstreams/lazy-export-targets.ts";
import { type ClosableUpstreams, lazyUpstreams } from "../platform/upstreams/lazy-upstreams.ts";
import { StartError } from "./start-error.ts";

type Opened = {
  readonly upstreams: ClosableUpstreams;
  readonly exportTargets: ClosableExportTargets;
  readonly authFile: AuthFile | undefined;
};

/** @throws {StartError} when `upstreamAuthFile` is unusable. */
export async function openUpstreams({ upstreamAuthFile: path, isRescue }: RunConfig): Promise<Opened> {
  const authFile = path === undefined || isRescue === true ? undefined : await openAuthFile(path);
  return {
    upstreams: lazyUpstreams({ environment: process.env, authFile }),
    exportTargets: lazyExportTargets({ environment: process.env, authFile }),
    authFile,
  };
}

async function openAuthFile(path: string): Promise<AuthFile> {
  const module = await import("../platform/upstreams/auth-file.ts");
  const file = new module.AuthFile(path, { environment: process.env, clock: systemClock });
  try {
    await file.reload();
  } catch (cause) {
    const hint = 'write it like Docker\'s config.json: {"auths": {"HOST": {"username": "…", "password": "…"}}}';
    throw new StartError({ kind: "usage", what: messageOf(cause), where: undefined, hint });
  }
  return file;
}
