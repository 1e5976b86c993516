import { expect, test } from "vitest";
import { anyPorts, defaultPorts } from "../../../cluster-sim/lab/free-ports.ts";
import { run } from "../../support/deploy/programs.ts";

test("a port on which nothing listens yet is given to no other caller, in this process or another", async () => {
  const { control: port, reservation } = await anyPorts(0);
  await using held = reservation;
  const script = `const { defaultPorts } = await import("./cluster-sim/lab/free-ports.ts");
    process.stdout.write(String((await defaultPorts(${port - 100}, 0)).control));`;

  const elsewhere = await run(process.execPath, ["--input-type=module", "--eval", script]);
  const here = await defaultPorts(port - 100, 0);
  held.use(here.reservation);

  expect(Number(elsewhere.stdout)).toBeGreaterThan(port);
  expect(here.control).toBeGreaterThan(port);
});
