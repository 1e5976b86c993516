/** nginx at a site of a link. It ends TLS in front of one node, as a region's ingress does. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { TlsMaterial } from "../../../nodes/ports/tls.ts";
import { nginxMainFile, WEBSOCKET_PROXY } from "../deploy/nginx.ts";
import { reservedPort } from "../reserved-port.ts";
import type { Site, WanLink } from "./wan-link.ts";

export type Ingress = AsyncDisposable & {
  /** Where the other site reaches it. */
  readonly url: string;
  readonly writtenBytes: () => Promise<number>;
};

type IngressPlan = {
  readonly site: Site;
  readonly registry: string;
  readonly folder: string;
  readonly tls: TlsMaterial;
};

export async function startIngress(link: WanLink, { site, registry, folder, tls }: IngressPlan): Promise<Ingress> {
  const port = await reservedPort();
  const url = `https://${await link.expose(site, port)}`;
  const location = `location / { ${WEBSOCKET_PROXY} proxy_pass http://${registry}; }`;
  const server = `listen ${site.host}:${port} ssl; ssl_certificate tls.pem; ssl_certificate_key tls.pem; ${location}`;
  await mkdir(folder);
  await writeFile(join(folder, "tls.pem"), tls.cert + tls.key);
  await writeFile(join(folder, "nginx.conf"), nginxMainFile(`server { ${server} }`));
  const [program, ...words] = [...site.prefix, "nginx", "-e", "stderr", "-p", folder, "-c", "nginx.conf"];
  const child = spawn(program, words, { stdio: "ignore" });
  const exited = once(child, "exit");
  return {
    url,
    writtenBytes: async () => Number(/wchar: (\d+)/.exec(await readFile(`/proc/${child.pid}/io`, "utf8"))?.[1]),
    [Symbol.asyncDispose]: async () => {
      child.kill("SIGKILL");
      await exited;
    },
  };
}
