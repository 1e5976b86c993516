/** `meridian login --sso`, as a person runs it: it shows a link and a code, and waits. */
import { type Typed, type } from "./cli-session.ts";

export type Terminal = {
  readonly url: string;
  readonly code: string;
  readonly ended: Promise<Typed>;
  /** Ctrl-C. */
  readonly interrupt: () => Promise<Typed>;
};

/** Resolves when the command has shown the console's code. `line` follows `login --sso`. */
export async function startTerminal(line: string, environment: Readonly<Record<string, string>>): Promise<Terminal> {
  const shown = Promise.withResolvers<{ url: string; code: string }>();
  const interrupted = new AbortController();
  const onErr = (text: string): void => {
    const [, url, code] = /^open (\S+) in a browser, and enter the code (\S+)/.exec(text) ?? [];
    if (url !== undefined && code !== undefined) shown.resolve({ url, code });
  };
  const ended = type(["login", "--sso", ...line.split(" ")], { environment, onErr, signal: interrupted.signal });
  ended.then(({ err }) => shown.reject(new Error(`no code was shown: ${err}`)), shown.reject);
  const interrupt = async (): Promise<Typed> => {
    interrupted.abort();
    return await ended;
  };
  return { ...(await shown.promise), ended, interrupt };
}
