/**
 * Scans as much of an image as possible. Trivy fails at the first part that it cannot read, and it finds layers
 * through the config's `diff_ids`, where a pusher can leave some out. In both cases it is run again, on a manifest and
 * a config that list exactly the readable layers.
 */
import type { ScanGap } from "../../../shared/api/scans.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { parseReport, type TrivyReport } from "../../../shared/security/trivy-formats.ts";
import type { ScannedImage } from "../../ports/scanner.ts";
import { rewriteWithLayers, trivyLayerId, writeLayout } from "./write-layout.ts";

/** Matches JAR, WAR, EAR and PAR files. Trivy detects them in any case, but its globs are case-sensitive. */
const SKIP_JAVA = "--skip-files=**/*.[jJwWeEpP][aA][rR]";
const NO_JAVA_INDEX = "Unable to initialize the Java DB";
const BAD_LAYER =
  /failed to analyze layer \(([^)]+)\).*(?:failed to extract the archive|archive\/tar|gzip|flate|unexpected EOF)/;
const BAD_LAYER_LIST =
  /invalid layer ID|failed to get the layer \(|unable to get the image's config file|unsupported hash/;

export type TrivyOutput = { readonly stdout: Buffer; readonly stderr: Buffer };

type LayerScan = {
  readonly layout: string;
  readonly run: (flags: readonly string[]) => Promise<TrivyOutput>;
  /** Throws to postpone the scan. If it returns, the scan continues without Java archives. */
  readonly onNoJavaIndex: () => void;
};

/** @throws when Trivy fails for another cause, or can read no layer at all. */
export async function scanLayers(
  image: ScannedImage,
  { layout, run, onNoJavaIndex }: LayerScan,
): Promise<{ readonly report: TrivyReport; readonly log: string; readonly gaps: readonly ScanGap[] }> {
  await writeLayout(layout, image);
  const unreadable = new Set(image.absentLayers);
  let isRewritten = unreadable.size > 0;
  let skipsJava = false;
  for (;;) {
    const layers = image.layers.filter(({ digest }) => !unreadable.has(digest));
    const digests = new Map<string | undefined, string>(layers.map(({ digest }) => [trivyLayerId(digest), digest]));
    if (isRewritten) await rewriteWithLayers(layout, layers);
    try {
      const { stdout, stderr } = await run(skipsJava ? [SKIP_JAVA] : []);
      const report = parseReport(stdout);
      if (isRewritten || hasReadAll(report, layers)) {
        return { report, log: stderr.toString(), gaps: gapsOf([...unreadable], skipsJava) };
      }
      isRewritten = true;
    } catch (cause) {
      const message = messageOf(cause);
      const badLayerId = BAD_LAYER.exec(message)?.[1];
      const badDigest = digests.get(badLayerId);
      if (!skipsJava && message.includes(NO_JAVA_INDEX)) {
        onNoJavaIndex();
        skipsJava = true;
      } else if (!isRewritten && (badLayerId !== undefined || BAD_LAYER_LIST.test(message))) isRewritten = true;
      else if (badDigest !== undefined && digests.size > 1) unreadable.add(badDigest);
      else throw cause;
    }
  }
}

/** Whether Trivy scanned every layer. Of several layers with the same diff ID, it scans only the first. */
function hasReadAll(report: TrivyReport, layers: ScannedImage["layers"]): boolean {
  const ids = report.Metadata?.DiffIDs ?? [];
  return ids.length === layers.length && ids.every((id, at) => layers[ids.indexOf(id)]?.digest === layers[at]?.digest);
}

function gapsOf([first, ...others]: readonly string[], skipsJava: boolean): readonly ScanGap[] {
  const suffix = others.length === 0 ? "" : ` and ${others.length} more`;
  return [
    ...(first === undefined
      ? []
      : [`layer ${first}${suffix} could not be read: not in the registry, or not a tar archive`]),
    ...(skipsJava ? ["Java archives were not read, because the scanner has no Java index"] : []),
  ].map((message) => ({ kind: "partial", message }));
}
