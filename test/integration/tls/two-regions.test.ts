/** The README's way to a secure cluster. `setup.test.ts` and `invitations.test.ts` have what can go wrong on it. */
import { expect, test } from "vitest";
import { DONE, twoNodes } from "./setup-machine.ts";

test("init, invite and join give two regions with TLS and accounts, and an image crosses between them", async () => {
  const { eu, us } = await twoNodes();
  const [pushed, pulled] = [eu, us].map(({ ports }) => `https://127.0.0.1:${ports[0]}/team/app:v1`);
  const pull = async () => await us.run(`pull ${pulled} oci:${us.at("pulled")}`);

  const push = await eu.run(`push sample:hello ${pushed}`);
  expect(await eu.run(`wait ${pushed} --regions us`)).toMatchObject(DONE);

  expect(await pull()).toMatchObject({ exitCode: 4 });
  expect(await us.logIn("first password")).toBe(0);
  expect(await pull()).toMatchObject({ ...DONE, out: expect.stringContaining(push.out.replace(/.*@/, "").trim()) });
});
