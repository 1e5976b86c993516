import { describe, expect, test } from "vitest";

import { BootstrapSlots } from "../../../../nodes/cluster/replication/bootstrap-slots.ts";
import { OP_BATCH_BYTES_MAX } from "../../../../shared/limits.ts";

const REFUSED = expect.objectContaining({ code: "TOOMANYREQUESTS" });

function full() {
  const places = new BootstrapSlots();
  const sessions = [{ bytes: 0 }, { bytes: 0 }, { bytes: 0 }] as const;
  for (const session of sessions) places.recordRead(session, OP_BATCH_BYTES_MAX);
  return { places, sessions };
}

describe("a node that serves three bootstraps", () => {
  test("fills a small gap all the same, but refuses the session when it grows", () => {
    const { places } = full();
    const session = { bytes: 0 };

    places.recordRead(session, OP_BATCH_BYTES_MAX - 1);

    expect(() => places.recordRead(session, 1)).toThrow(REFUSED);
  });

  test("takes another when one has ended", () => {
    const { places, sessions } = full();

    places.release(sessions[0]);

    expect(() => places.recordRead({ bytes: 0 }, OP_BATCH_BYTES_MAX)).not.toThrow();
  });
});
