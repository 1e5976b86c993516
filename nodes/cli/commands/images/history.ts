import { type CliCommand, type HttpOptions, httpCommand, type OutputOptions } from "../../options.ts";
import { findImageWithApi } from "../../remote/find-server.ts";
import { CliError, EXIT } from "../../terminal/cli-error.ts";
import { printResult } from "../../terminal/output.ts";
import type { Session } from "../../terminal/session.ts";
import { historyText } from "../tags/history-text.ts";

export function define(program: CliCommand, session: Session): void {
  httpCommand(program, "history <image>")
    .description(
      "Show every move of a tag, newest first: who, where, when, from and to what. Of two concurrent moves, one is marked conflict-lost.",
    )
    .examples([["meridian history 127.0.0.1:5001/hello:v1", "every move on record"]])
    .action(async (text: string, options: OutputOptions & HttpOptions) => {
      const { client, image } = await findImageWithApi(text, options, session);
      const { tag } = image.name;
      if (tag === undefined) throw notATagError(image.fullName);
      const history = await client.history(image.repo, tag, session.signal);
      await printResult(session, options.format, { value: history, text: historyText(history) });
    });
}

export function notATagError(fullName: string): CliError {
  return new CliError({
    exitCode: EXIT.usage,
    what: "a digest never moves; only tags have a history",
    where: fullName,
    hint: "name a tag: HOST:PORT/NAME:TAG",
  });
}
