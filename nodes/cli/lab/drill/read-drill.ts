import { stringify } from "yaml";
import {
  DrillFileSchema,
  type DrillStep,
  parseSteps,
  regionsIn,
  StepError,
} from "../../../../cluster-sim/lab/drill/drill-file.ts";
import { REGIONS_DEFAULT } from "../../../../cluster-sim/lab/lab.ts";
import { type NamedNode, parseTopology } from "../../../../cluster-sim/lab/topology.ts";
import { parseRegion } from "../../../../shared/cluster/identity.ts";
import { readPolicy } from "../../../../shared/policy/read-policy.ts";
import { validated } from "../../../../shared/yaml/fields.ts";
import { type Diagnostic, formatDiagnostic, type KeyPath } from "../../../../shared/yaml/problem.ts";
import { readYaml } from "../../../../shared/yaml/read-yaml.ts";
import { readYamlSource } from "../../config/read-source.ts";
import { type CliError, usageError } from "../../terminal/cli-error.ts";

export type Drill = {
  readonly name: string;
  /** The topology to start if the drill needs its own lab. */
  readonly regions: readonly string[];
  readonly nodes: readonly NamedNode[];
  /** The policy to apply before the drill, as YAML. */
  readonly policy: string | undefined;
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
  const { name, topology, steps } = document.value;
  const regions = topology === undefined ? REGIONS_DEFAULT : regionsIn(topology);
  const nodes = (topology === undefined ? running : undefined) ?? validated(parseTopology(regions));

  const policy = document.value.policy === undefined ? undefined : stringify(document.value.policy);
  const checked =
    policy === undefined ? undefined : readPolicy(policy, [...new Set(nodes.map(({ region }) => parseRegion(region)))]);
  if (checked?.kind === "invalid") {
    throw invalidDrillError(
      file,
      checked.mistakes.map(({ message }) => mistakeAt(["policy"], `policy: ${message}`)),
    );
  }
  try {
    return { name: typeof name === "string" ? name : "drill", regions, nodes, policy, steps: parseSteps(steps, nodes) };
  } catch (cause) {
    if (!(cause instanceof StepError)) throw cause;
    throw invalidDrillError(file, [mistakeAt(["steps", cause.index], cause.message)]);
  }
}

function invalidDrillError(file: string, mistakes: readonly Diagnostic[]): CliError {
  const what = mistakes.map((mistake) => formatDiagnostic(file, mistake)).join("\n");
  return usageError(what, "meridian lab drill --help shows an example");
}
