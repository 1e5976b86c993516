/** Loads the services of the .proto files. The options must match those with which `make proto` generates types. */
import { fileURLToPath } from "node:url";
import { loadSync, type PackageDefinition } from "@grpc/proto-loader";
import type { HealthDefinition } from "../../proto/gen/grpc/health/v1/Health.ts";
import type { BlobsDefinition } from "../../proto/gen/meridian/v1/Blobs.ts";
import type { ControlDefinition } from "../../proto/gen/meridian/v1/Control.ts";
import type { MetadataDefinition } from "../../proto/gen/meridian/v1/Metadata.ts";
import type { RelayDefinition } from "../../proto/gen/meridian/v1/Relay.ts";
import { invariant } from "../../shared/invariant.ts";
import { packageFile } from "../../shared/package-files.ts";

const PROTO_DIRECTORY = fileURLToPath(packageFile("proto/"));
const FILES = [
  "meridian/v1/control.proto",
  "meridian/v1/metadata.proto",
  "meridian/v1/blobs.proto",
  "meridian/v1/relay.proto",
  "grpc/health/v1/health.proto",
];

export type Proto = {
  readonly control: ControlDefinition;
  readonly metadata: MetadataDefinition;
  readonly blobs: BlobsDefinition;
  readonly relay: RelayDefinition;
  readonly health: HealthDefinition;
};

let cached: Proto | undefined;

/** The first call reads the files, which takes about 20 ms. */
export function loadProto(): Proto {
  cached ??= readProto();
  return cached;
}

function readProto(): Proto {
  const loaded = loadSync(FILES, {
    includeDirs: [PROTO_DIRECTORY],
    longs: String,
    enums: String,
    defaults: true,
    oneofs: true,
  });
  return {
    control: getService(loaded, "meridian.v1.Control", isControl),
    metadata: getService(loaded, "meridian.v1.Metadata", isMetadata),
    blobs: getService(loaded, "meridian.v1.Blobs", isBlobs),
    relay: getService(loaded, "meridian.v1.Relay", isRelay),
    health: getService(loaded, "grpc.health.v1.Health", isHealth),
  };
}

function getService<Definition>(
  loaded: PackageDefinition,
  name: string,
  isDefinition: (definition: unknown) => definition is Definition,
): Definition {
  const definition: unknown = loaded[name];
  invariant(isDefinition(definition), `the .proto files define ${name} as the generated types do`);
  return definition;
}

function hasMethods(definition: unknown, ...methods: readonly string[]): boolean {
  return typeof definition === "object" && definition !== null && methods.every((method) => method in definition);
}

function isControl(definition: unknown): definition is ControlDefinition {
  return hasMethods(definition, "Greet", "Report", "Probe", "ProbeFor", "TellMembers", "CompareMembers");
}

function isMetadata(definition: unknown): definition is MetadataDefinition {
  return hasMethods(definition, "Replicate", "Pull", "Lookup", "LastValues", "DescribeImage", "Audit", "AuditLane");
}

function isBlobs(definition: unknown): definition is BlobsDefinition {
  return hasMethods(definition, "Have", "Keep", "Hold", "Read");
}

function isRelay(definition: unknown): definition is RelayDefinition {
  return hasMethods(definition, "Reaches", "Forward");
}

function isHealth(definition: unknown): definition is HealthDefinition {
  return hasMethods(definition, "Check", "Watch");
}
