import { describe, expect, test } from "vitest";
import { ClientAuthentication } from "../../../../nodes/http/sso/client-authentication.ts";

const BOTH = ["client_secret_basic", "client_secret_post"];
const METHODS = {
  post: "client_id=my-client&client_secret=a+b%2B%25%3A",
  basic: `Basic ${btoa("my-client:a+b%2B%25%3A")}`,
  "basic, not decoded": `Basic ${btoa("my-client:a b+%:")}`,
};

function answer(status: number, error?: string) {
  return { status, body: Buffer.from(JSON.stringify({ error })) };
}

/** A provider that takes one form of credentials, and invalidates a code at every attempt. */
function providerWith(accepted: string, { checksCodeFirst = false, refusal = answer(401, "invalid_client") } = {}) {
  const codes = new Set(["first", "second"]);
  const attempts: string[] = [];
  const post = async (form: URLSearchParams, headers: Readonly<Record<string, string>>) => {
    const code = form.get("code") ?? "device";
    const isKnown = codes.delete(code) || code === "device";
    attempts.push(code);
    form.delete("code");
    if (checksCodeFirst && !isKnown) return answer(400, "invalid_grant");
    if (`${headers["authorization"] ?? ""}${form.toString()}` !== accepted) return refusal;
    return isKnown ? answer(200) : answer(400, "invalid_grant");
  };
  return { post, attempts };
}

function clientOf({ post }: ReturnType<typeof providerWith>, supported?: readonly string[]) {
  const client = new ClientAuthentication("my-client", "a b+%:", supported);
  return async (code?: string) =>
    (await client.send(new URLSearchParams(code === undefined ? {} : { code }), post)).status;
}

describe.each(Object.entries(METHODS))("a provider that enforces %s", (_, accepted) => {
  test.each([[BOTH], [undefined]])(
    "and publishes %j gets each code once, and no probe after a success",
    async (all) => {
      const provider = providerWith(accepted);
      const redeem = clientOf(provider, all);

      expect([await redeem("first"), await redeem("second")]).toEqual([200, 200]);
      expect(provider.attempts.slice(provider.attempts.indexOf("first"))).toEqual(["first", "second"]);
    },
  );

  test("serves the device flow", async () => {
    expect(await clientOf(providerWith(accepted), BOTH)()).toBe(200);
  });

  test("may call the request invalid", async () => {
    const provider = providerWith(accepted, { refusal: answer(400, "invalid_request") });

    expect(await clientOf(provider, BOTH)("first")).toBe(200);
  });
});

test("a provider that tells nothing without a valid code gets the next method at the next login", async () => {
  const redeem = clientOf(providerWith(METHODS.basic, { checksCodeFirst: true }), BOTH);

  expect([await redeem("first"), await redeem("second")]).toEqual([400, 200]);
});

test("a wrong secret is reported as the provider's refusal of the client", async () => {
  expect(await clientOf(providerWith("another secret"), BOTH)("first")).toBe(401);
});
