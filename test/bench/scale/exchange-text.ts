import { type IncomingMessage, request } from "node:http";
import { text as textOf } from "node:stream/consumers";

/** Unlike `fetch`, waits for longer than five minutes. `next` is the URL of the next page. @throws unless it is 2xx. */
export async function exchangeText(
  url: string,
  method = "GET",
  json?: object,
): Promise<{ readonly text: string; readonly next: string | undefined }> {
  const asked = request(url, { method, agent: false, headers: { "Content-Type": "application/json" } });
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    asked.on("response", resolve).on("error", reject);
    asked.end(json === undefined ? undefined : JSON.stringify(json));
  });
  const text = await textOf(response);
  if ((response.statusCode ?? 0) >= 300) throw new Error(`${method} ${url} answered ${response.statusCode}: ${text}`);
  const link = /<(.+)>/.exec(String(response.headers["link"]))?.[1];
  return { text, next: link === undefined ? undefined : new URL(link, url).href };
}
