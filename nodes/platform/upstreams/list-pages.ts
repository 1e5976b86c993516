import { UpstreamError } from "../../../shared/cluster/upstream-error.ts";
import { isRepositoryName, type RepositoryName } from "../../../shared/oci/reference.ts";
import type { HttpSender } from "../registry-client/client.ts";

const PAGES_MAX = 1_000;
const LIST_BYTES_MAX = 16 * 1024 * 1024;

/**
 * Limits the pages and bytes of one listing, and keeps all pages on the first one's host and path. Only the query of a
 * `Link` is used, which also works where a registry behind a proxy reports a wrong host name.
 */
export function withListLimits(sender: HttpSender, onProgress?: () => void): HttpSender {
  let first: URL | undefined;
  let [pagesLeft, bytesLeft] = [PAGES_MAX, LIST_BYTES_MAX];
  const limitBytes = async function* (body: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    for await (const chunk of body) {
      bytesLeft -= chunk.length;
      if (bytesLeft < 0) throw new UpstreamError("invalid", `the list is larger than ${LIST_BYTES_MAX} bytes`);
      onProgress?.();
      yield chunk;
    }
  };
  return {
    mayResume: false,
    send: async (request, signal) => {
      if (pagesLeft === 0) throw new UpstreamError("invalid", `the list has more than ${PAGES_MAX} pages`);
      pagesLeft -= 1;
      first ??= request.url;
      const url = new URL(`${first.pathname}${request.url.search}`, first);
      const response = await sender.send({ ...request, url }, signal);
      return { ...response, body: limitBytes(response.body) };
    },
  };
}

/** Strips the project prefix from a repository name; `undefined` for a repository outside the project. */
export function stripProject(project: string, name: string): RepositoryName | undefined {
  const prefix = project === "" ? "" : `${project}/`;
  const rest = name.slice(prefix.length);
  return name.startsWith(prefix) && isRepositoryName(rest) ? rest : undefined;
}
