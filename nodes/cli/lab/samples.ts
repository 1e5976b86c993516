/** `lab up --samples`: pushes a few images in the first region, and times two pulls of each in the others. */
import { formatDuration, formatSize } from "../../../shared/format.ts";
import { messageOf } from "../../../shared/oci/errors.ts";
import { warn } from "../terminal/output.ts";
import type { Session } from "../terminal/session.ts";
import { alignRight, formatTable } from "../terminal/table.ts";
import { LabAccess } from "./lab-access.ts";
import type { Banner } from "./lab-banner.ts";
import { createSampleClient } from "./load-client.ts";

const MIB = 1024 * 1024;
const SAMPLES = [
  { repository: "demo/web", tag: "v1", layerBytes: MIB },
  { repository: "demo/api", tag: "v1", layerBytes: 2 * MIB },
  { repository: "demo/worker", tag: "v1", layerBytes: MIB / 2 },
];
const COLUMNS = [
  "IMAGE",
  alignRight("SIZE"),
  "PULLED IN",
  alignRight("FIRST PULL"),
  "FROM",
  alignRight("SECOND PULL"),
  "FROM",
];

type RunningLab = Pick<Banner, "nodes" | "dataDirectory">;

/** Returns the report. A failure is only a warning, because the lab is of use without the samples. */
export async function runSamples(lab: RunningLab, session: Session): Promise<string> {
  try {
    return await pushAndPull(lab, session.signal);
  } catch (cause) {
    if (!session.signal.aborted) warn(session, `could not push and pull the sample images: ${messageOf(cause)}`);
    return "";
  }
}

async function pushAndPull({ nodes, dataDirectory }: RunningLab, signal: AbortSignal): Promise<string> {
  const [origin, ...others] = nodes.filter((node) => node === nodes.find(({ region }) => region === node.region));
  if (origin === undefined) return "";
  const access = new LabAccess(dataDirectory);
  const images = await Promise.all(
    SAMPLES.map(async ({ repository, tag, layerBytes }) => {
      await using client = createSampleClient(access, layerBytes);
      return { repository, tag, layerBytes, digest: await client.push(origin.registry, tag, signal, repository) };
    }),
  );

  const rowsByRegion = others.map(async ({ region, registry }) => {
    await using client = createSampleClient(access);
    const timePull = async (image: (typeof images)[number]): Promise<readonly string[]> => {
      const startedMs = performance.now();
      await client.pull(registry, image, signal);
      const source = client.takeSource()?.replace("peer:", "") ?? "";
      return [formatDuration(performance.now() - startedMs), source === "local" ? region : source];
    };
    const rows = [];
    for (const image of images) {
      const [first, second] = [await timePull(image), await timePull(image)];
      rows.push([`${image.repository}:${image.tag}`, formatSize(image.layerBytes), region, ...first, ...second]);
    }
    return rows;
  });
  const rows = (await Promise.all(rowsByRegion)).flat();

  const pushed = `Pushed ${images.length} sample images in ${origin.region}`;
  if (rows.length === 0) return `${pushed}.\n\n`;
  return [
    `${pushed}, and pulled each twice in the other regions:\n`,
    formatTable(COLUMNS, rows).replaceAll(/^(?=.)/gm, "  "),
    "By default, a push is copied to a second region. The others fetch it on their first pull.\n\n",
  ].join("\n");
}
