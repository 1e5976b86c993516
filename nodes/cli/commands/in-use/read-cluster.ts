/** Lists the workloads of the Kubernetes cluster in which the command runs. The image of a node has no kubectl. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { isJsonArray, isJsonObject } from "../../../../shared/encoding/json.ts";
import { formatHostPort } from "../../../../shared/host-port.ts";
import { unlessInvalid } from "../../../../shared/unless.ts";
import type { HttpOptions } from "../../options.ts";
import { httpClientFor } from "../../remote/connect.ts";
import { CliError, EXIT, usageError } from "../../terminal/cli-error.ts";
import { withFileFailure } from "../../terminal/file-failure.ts";
import { warn } from "../../terminal/output.ts";
import { getEnv, type Session } from "../../terminal/session.ts";
import { Findings } from "./findings.ts";
import { findInJson } from "./json-images.ts";
import { nextPageOf } from "./read-report.ts";

const SERVICE_ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount";
const PAGE_ITEMS = 250;
const PAGE_BYTES_MAX = 256 * 1024 * 1024;

const NODES = "api/v1/nodes";

/** The ClusterRole in deploy/in-use.yaml allows these. Controller revisions are what a rollback returns to. */
const RESOURCES = [
  "api/v1/pods",
  "api/v1/replicationcontrollers",
  "apis/apps/v1/controllerrevisions",
  "apis/apps/v1/daemonsets",
  "apis/apps/v1/deployments",
  "apis/apps/v1/replicasets",
  "apis/apps/v1/statefulsets",
  "apis/batch/v1/cronjobs",
  "apis/batch/v1/jobs",
  NODES,
];

/** @throws {UserError} unless it has read every page of every kind of workload. */
export async function readCluster(
  { timeout }: Pick<HttpOptions, "timeout">,
  session: Session,
  serviceAccount = SERVICE_ACCOUNT,
): Promise<Findings> {
  const host = getEnv(session.environment, "KUBERNETES_SERVICE_HOST");
  if (host === undefined) throw usageError("--in-cluster works only in a pod", "elsewhere, pipe kubectl's JSON in");
  const port = Number(getEnv(session.environment, "KUBERNETES_SERVICE_PORT") ?? 443);
  const tokenFile = join(serviceAccount, "token");
  const token = await withFileFailure(tokenFile, readFile(tokenFile, "utf8"));
  const headers = { authorization: `Bearer ${token.trim()}`, accept: "application/json" };
  const http = httpClientFor({ timeout, caFile: join(serviceAccount, "ca.crt") }, session, "none");

  const findings = new Findings();
  for (const resource of RESOURCES) {
    let next: string | undefined;
    do {
      const url = new URL(`https://${formatHostPort({ host, port })}/${resource}?limit=${PAGE_ITEMS}`);
      if (next !== undefined) url.searchParams.set("continue", next);
      const response = await http.send({ method: "GET", url, headers }, session.signal);
      const text = new TextDecoder().decode(await response.bytes(PAGE_BYTES_MAX));
      const page = unlessInvalid((): unknown => JSON.parse(text));
      if (response.status !== 200 || !isJsonObject(page) || !isJsonArray(page["items"])) {
        if (resource !== NODES) throw listError(resource, response.status);
        // A ClusterRole may lack nodes. The platforms of some pages would mislead.
        findings.platforms.clear();
        const problem = `Kubernetes answered ${response.status} instead of a list of nodes, so their platforms are unknown`;
        warn(session, `${problem}; allow it as deploy/in-use.yaml does, or give --platform`);
        break;
      }
      findInJson(page, findings);
      next = nextPageOf(page);
    } while (next !== undefined);
  }
  return findings;
}

function listError(resource: string, status: number): CliError {
  const isDenied = status === 401 || status === 403;
  return new CliError({
    exitCode: isDenied ? EXIT.denied : EXIT.failed,
    what: `Kubernetes answered ${status} instead of a list of ${resource}, so the list was not changed`,
    hint: isDenied ? "bind the ClusterRole of deploy/in-use.yaml to this pod's service account" : "try again",
  });
}
