import type { AlertJson } from "../../../shared/api/cluster.ts";
import type { SecretState } from "../../cluster/secrets/secrets.ts";

/** The alerts that are the same at every member. Only those who may view the policy learn what uses a secret. */
export function* secretAlerts(secrets: readonly SecretState[], isViewer: boolean): Generator<AlertJson> {
  for (const { name, usedBy } of secrets.filter(({ write }) => write === undefined)) {
    yield {
      severity: "critical",
      kind: "secret-missing",
      summary: `the secret ${name} is in use, but is not set`,
      ...(isViewer && { cause: `it is needed by: ${usedBy.join(", ")}` }),
      advice: `set it with meridian secret set ${name}`,
    };
  }
  const exposed = secrets.filter(({ knownTo }) => knownTo.length > 0);
  if (exposed.length === 0) return;
  const machines = [...new Set(exposed.flatMap(({ knownTo }) => knownTo))].toSorted();
  yield {
    severity: "warning",
    kind: "secrets-exposed",
    summary: `these secrets must be changed: ${exposed.map(({ name }) => name).join(", ")}`,
    cause: `they can be read from the disk of a machine that was evicted or replaced: ${machines.join(", ")}`,
    advice: "get a new value for each where it was issued, and store that with meridian secret set NAME",
  };
}
