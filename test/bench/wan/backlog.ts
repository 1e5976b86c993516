/**
 * Many small images are pushed in eu while ap is cut off, so manifests and blobs both have to travel. The clock starts when
 * the cut ends, and includes the time that the nodes need to notice.
 */
import { medianAtMost, type WanResult } from "../harness/results.ts";
import { positive } from "../harness/variables.ts";
import { bytesOf, pushInBulk, uniqueImage } from "./images.ts";
import { describeLink, linkMs } from "./link.ts";
import { figuresOf, inRounds, startClock } from "./rounds.ts";
import { againstSkopeo, startSkopeoMirror } from "./skopeo-mirror.ts";
import { expectLocal, inTwoRegions, pushUntilResident, type TwoRegions } from "./two-regions.ts";

const REPOSITORIES = 10;
const TINY_BYTES = 48;
const SKOPEO_SAMPLE = 10;
const ROUND_TRIPS_MAX = 60;

type Times = Readonly<Record<"bytes" | "firstMs" | "knownMs" | "residentMs" | "earlyPushMs" | "latePushMs", number>>;

export async function measureBacklog(): Promise<WanResult> {
  const count = Math.ceil(positive("IMAGES", 1_000));
  const layerBytes = Math.max(TINY_BYTES, Math.round(1024 * positive("LAYER_KIB", TINY_BYTES / 1024)));
  const sample = Math.min(count, SKOPEO_SAMPLE);
  return await inTwoRegions({ far: "ap" }, async (regions) => {
    const { roundTripMs } = regions;
    const mirror = await startSkopeoMirror(regions);
    // Once is enough: skopeo copies one image after another, and its time is a count of round trips.
    const skopeoEachMs = ((await mirror?.run([layerBytes], { count: sample }))?.syncMs ?? Number.NaN) / sample;
    const rounds = await inRounds(async () => await catchUp(regions, count, layerBytes));

    const roundTrips = rounds.map(({ residentMs }) => residentMs / roundTripMs);
    const isTiny = layerBytes === TINY_BYTES;
    return {
      cell: "wan-backlog",
      about: `${count} images with ${rounds[0]?.bytes} bytes of blobs in all, ${describeLink(regions.link)}; compared per image, skopeo on a sample of ${sample}`,
      rounds: rounds.length,
      figures: figuresOf(rounds, {
        "end of the cut to the first manifest, s": ({ firstMs }) => firstMs / 1000,
        "end of the cut to all manifests, s": ({ knownMs }) => knownMs / 1000,
        "end of the cut to resident, s": ({ residentMs }) => residentMs / 1000,
        "the same in round trips": ({ residentMs }) => residentMs / roundTripMs,
        "the same / the link's time": ({ residentMs, bytes }) => (isTiny ? Number.NaN : residentMs / linkMs(bytes)),
        "new push after the first manifest to resident, s": ({ earlyPushMs }) => earlyPushMs / 1000,
        "new push after all manifests to resident, s": ({ latePushMs }) => latePushMs / 1000,
        "per image, ms": ({ residentMs }) => residentMs / count,
        "skopeo sync per image, ms": () => skopeoEachMs,
      }),
      against: againstSkopeo(rounds.map(({ residentMs }) => (skopeoEachMs * count) / residentMs)),
      judgements: isTiny
        ? [medianAtMost(`wan-backlog of ${count} images, round trips`, roundTrips, ROUND_TRIPS_MAX)]
        : [],
    };
  });
}

async function catchUp(regions: TwoRegions, count: number, layerBytes: number): Promise<Times> {
  const { link, source, watch } = regions;
  const images = Array.from({ length: count }, (_, index) =>
    uniqueImage(`eager/app-${Math.floor((index * REPOSITORIES) / count)}`, [layerBytes]),
  );
  await link.cut();
  await pushInBulk(source, images);

  const elapsedMs = startClock();
  await link.heal();
  const pushNew = async (): Promise<number> =>
    (await pushUntilResident(regions, uniqueImage("eager/new", [TINY_BYTES]))).residentMs;
  const first = watch.untilKnown(images.slice(0, 1));
  const known = first.then(async () => await watch.untilKnown(images));
  const resident = known.then(async () => await watch.untilStored(images));
  const [firstMs, knownMs, residentMs, earlyPushMs, latePushMs] = await Promise.all([
    first.then(elapsedMs),
    known.then(elapsedMs),
    resident.then(elapsedMs),
    first.then(pushNew),
    known.then(pushNew),
  ]);
  await expectLocal(regions, images);
  return { bytes: bytesOf(images), firstMs, knownMs, residentMs, earlyPushMs, latePushMs };
}
