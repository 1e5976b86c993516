import { chooseProxy } from "../../../platform/outbound/choose-proxy.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import type { Session } from "../../terminal/session.ts";

/** Returns the proxy for `url`, or `undefined` to connect directly. @throws {CliError} */
export function proxyFor(url: URL, environment: Session["environment"]): URL | undefined {
  const proxy = chooseProxy(url, environment);
  if (proxy === undefined || proxy instanceof URL) return proxy;
  throw new CliError({
    exitCode: EXIT.usage,
    what: "not the address of a proxy",
    where: proxy.invalid,
    hint: "write http://HOST:PORT",
  });
}
