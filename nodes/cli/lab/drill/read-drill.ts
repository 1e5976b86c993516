import { dirname, resolve } from "node:path";
import { stringify } from "yaml";
import {
  DrillFileSchema,
  type DrillStep,
  parseSteps,
  regionsIn,
  StepError,
} from "../../../../cluster-sim/lab/drill/drill-file.ts";
import { REGIONS_DEFAULT } from "../../../../cluster-sim/lab/lab.ts";
import { type NamedNode, parseTopology, regionsOf } from "../../../../cluster-sim/lab/topology.ts";
import { parseRegion, type Region } from "../../../../shared/cluster/identity.ts";
import { decodeText } from "../../../../shared/encoding/text.ts";
import { readPolicy } from "../../../../shared/policy/read-policy.ts";
import { validated } from "../../../../shared/yaml/fields.ts";
import { type Diagnostic, formatDiagnostic, type KeyPath } from "../../../../shared/yaml/problem.ts";
import { readYaml } from "../../../../shared/yaml/read-yaml.ts";
import { readYamlSource } from "../../config/read-source.ts";
import { type CliError, usageError } from "../../terminal/cli-error.ts";

/** The first two would reach real registries, and the last would block a drill's unsigned and unscanned images. */
const OMITTED_SECTIONS: ReadonlySet<string> = new Set(["exports", "upstreams", "security"]);

export type Drill = {
  readonly name: string;
  /** The topology to start if the drill needs its own lab. */
  readonly regions: readonly string[];
  readonly nodes: readonly NamedNode[];
  /** The policy to apply before the drill, as YAML. */
  readonly policy: string | undefined;
  /** The sections of the `policyFile` that `policy` lacks. */
  readonly omittedSections: readonly string[];
  readonly steps: readonly DrillStep[];
};

/** A drill without a topology uses the nodes of the `running` lab, if there is one. @throws {CliError} */
export async function readDrill(file: string, running: readonly NamedNode[] | undefined): Promise<Drill> {
  const document = readYaml(await readYamlSource(file), DrillFileSchema);
  if (document.kind === "invalid") throw invalidDrillError(file, document.mistakes);
  const mistakeAt = (path: KeyPath, message: string): Diagnostic => ({
    ...document.locate({ path, message }),
    message,
  });
  const { name, topology, policyFile, steps } = document.value;
  const regions = topology === undefined ? REGIONS_DEFAULT : regionsIn(topology);
  const nodes = (topology === undefined ? running : undefined) ?? validated(parseTopology(regions));

  const policy = document.value.policy === undefined ? undefined : stringify(document.value.policy);
  if (policy !== undefined && policyFile !== undefined) {
    throw invalidDrillError(file, [mistakeAt(["policyFile"], "write policy or policyFile, not both")]);
  }
  const labRegions = regionsOf(nodes).map(parseRegion);
  const checked = policy === undefined ? undefined : readPolicy(policy, labRegions);
  if (checked?.kind === "invalid") {
    throw invalidDrillError(
      file,
      checked.mistakes.map(({ message }) => mistakeAt(["policy"], `policy: ${message}`)),
    );
  }
  const applied =
    policyFile === undefined
      ? { policy, omittedSections: [] }
      : await readPolicyFile(resolve(dirname(file), policyFile), labRegions);
  try {
    return {
      name: typeof name === "string" ? name : "drill",
      regions,
      nodes,
      ...applied,
      steps: parseSteps(steps, nodes),
    };
  } catch (cause) {
    if (!(cause instanceof StepError)) throw cause;
    throw invalidDrillError(file, [mistakeAt(["steps", cause.index], cause.message)]);
  }
}

async function readPolicyFile(
  file: string,
  regions: readonly Region[],
): Promise<Pick<Drill, "policy" | "omittedSections">> {
  const text = decodeText(await readYamlSource(file));
  const checked = readPolicy(text, regions);
  if (checked.kind === "invalid") {
    throw invalidDrillError(file, checked.mistakes, `the drill's topology has the regions ${regions.join(", ")}`);
  }
  const { document } = checked.value;
  const omittedSections = Object.keys(document).filter((key) => OMITTED_SECTIONS.has(key));
  const kept = Object.entries(document).filter(([key]) => !OMITTED_SECTIONS.has(key));
  return { policy: omittedSections.length === 0 ? text : stringify(Object.fromEntries(kept)), omittedSections };
}

function invalidDrillError(
  file: string,
  mistakes: readonly Diagnostic[],
  hint = "meridian lab drill --help shows an example",
): CliError {
  const what = mistakes.map((mistake) => formatDiagnostic(file, mistake)).join("\n");
  return usageError(what, hint);
}
