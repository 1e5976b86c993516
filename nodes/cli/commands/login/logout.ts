import type { Command } from "commander";
import { findCredentials } from "../../../platform/registry-client/auth/docker-config.ts";
import { examples, type HttpOptions, type OutputOptions, withHttpOptions, withOutputOptions } from "../../options.ts";
import { defaultServer, parseServer } from "../../remote/server-address.ts";
import { eraseCredentials } from "../../remote/store-credentials.ts";
import { note, printResult } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { isRevocable, revokeLogin } from "./revoke-login.ts";

type LogoutOptions = OutputOptions & HttpOptions & { readonly local?: true };

export function define(program: Command, session: Session): void {
  withHttpOptions(withOutputOptions(program.command("logout").argument("[host]")))
    .description(
      "Erase the stored credentials for a registry. Docker shares them, and is logged out as well. A login by single sign-on is revoked in all regions.",
    )
    .option("--local", "only erase the stored copy, without revoking it")
    .addHelpText("after", examples([["meridian logout registry.example.com", "other registries stay logged in"]]))
    .action(async (given: string | undefined, options: LogoutOptions) => {
      const address = given ?? (await defaultServer(session.environment));
      const { host } = parseServer(address, options.plainHttp);
      const secret = options.local === true ? "" : ((await findCredentials(host, session))?.secret ?? "");
      const revoked = isRevocable(secret) ? await revokeLogin(secret, address, options, session) : undefined;
      const erased = await eraseCredentials(host, session);
      if (revoked === true) note(session, options.quiet, "the login is revoked");
      if (revoked === false) note(session, options.quiet, `nothing to revoke: the login was not valid at ${host}`);
      const text = erased ? `logged out of ${host}\n` : `not logged in to ${host}\n`;
      await printResult(session, options.format, { value: { host, erased, revoked }, text });
    });
}
