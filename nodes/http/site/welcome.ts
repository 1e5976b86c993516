import { SSO_RETURN_PATH } from "../../../shared/api/endpoint.ts";
import { type Call, getAndHead, type HandlerDeps } from "../request/call.ts";
import { publicOriginOf } from "../request/public-origin.ts";
import { type Reply, textReply, withHeaders } from "../response/reply.ts";
import { whyConsoleIsMissing } from "./console-build.ts";
import { consoleFile } from "./console-files.ts";

export const WELCOME_ROUTES = ["/", SSO_RETURN_PATH].flatMap((path) =>
  getAndHead({ path, access: "none", handle: welcome }),
);

/** Serves the web console to a browser, if it was built, and plain text to other clients. */
async function welcome(call: Call, deps: HandlerDeps): Promise<Reply> {
  const page = call.headers.accept?.includes("text/html") === true ? await consoleFile("index.html", call) : undefined;
  return page ?? withHeaders(welcomeText(call, deps), { Vary: "Accept" });
}

function welcomeText(call: Call, deps: HandlerDeps): Reply {
  const { self } = deps;
  const { host } = publicOriginOf(call, deps);
  const missing = whyConsoleIsMissing();
  return textReply(
    200,
    [
      `Meridian: node ${self.node} in region ${self.region}.`,
      "",
      `  meridian push sample:hello ${host}/hello:v1`,
      `  meridian replication ${host}/hello:v1`,
      "",
      ...(missing === undefined ? [] : [`The web console is ${missing}.`, ""]),
    ].join("\n"),
  );
}
