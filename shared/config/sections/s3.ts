/** The keys below `storage.s3`. Credentials are not among them: the AWS SDK uses its default provider chain. */
import { type Static, Type } from "typebox";

import { bytesOf, checkedString, closedObject, sizeField } from "../../yaml/fields.ts";

const DISK_CACHE_DEFAULT = "10GiB";

export const S3_KEYS = closedObject({
  bucket: checkedString((text) => /^[\w.-]+$/.test(text), "the name of a bucket", {
    description: "The bucket, which must exist. Nodes may share it.",
  }),
  prefix: Type.Optional(
    checkedString(isPrefix, "a path of letters, digits, dots, hyphens and underscores", {
      description: "A directory in the bucket. The node keeps its objects below PREFIX/CLUSTER/NODE/.",
    }),
  ),
  region: Type.Optional(
    Type.String({
      minLength: 1,
      description: "The bucket's region; else AWS_REGION, else us-east-1 if there is an endpoint.",
    }),
  ),
  endpoint: Type.Optional(
    checkedString((text) => /^https?:\/\//.test(text) && URL.canParse(text), "a URL such as https://s3.example.com", {
      description: "The URL of an S3-compatible server. Leave it out for AWS.",
    }),
  ),
  forcePathStyle: Type.Optional(
    Type.Boolean({
      default: false,
      description: "Use path-style bucket addressing, as most self-hosted servers need.",
    }),
  ),
  redirect: Type.Optional(
    Type.Boolean({
      default: false,
      description: "Redirect pulls of layers to presigned URLs. Clients must be able to reach the endpoint.",
    }),
  ),
  diskCacheSize: Type.Optional(
    sizeField({
      default: DISK_CACHE_DEFAULT,
      description: "Maximum size of the local disk cache of pulled layers, space permitting. 0 disables it.",
    }),
  ),
});

type S3Keys = Static<typeof S3_KEYS>;
export type S3Config = Readonly<S3Keys & Required<Pick<S3Keys, "prefix" | "forcePathStyle" | "redirect">>>;

export function readS3({ prefix = "", forcePathStyle = false, redirect = false, ...keys }: S3Keys): S3Config {
  return { ...keys, prefix: segmentsOf(prefix).join("/"), forcePathStyle, redirect };
}

/** Returns 0 with `redirect`: those pulls bypass the node, so it has nothing to cache. */
export function diskCacheBytesOf({ redirect, diskCacheSize = DISK_CACHE_DEFAULT }: S3Config): number {
  return redirect ? 0 : bytesOf(diskCacheSize);
}

function isPrefix(text: string): boolean {
  return segmentsOf(text).every((segment) => /^\w[\w.-]*$/.test(segment));
}

function segmentsOf(prefix: string): readonly string[] {
  return prefix.split("/").filter((segment) => segment !== "");
}

/** Returns a node's prefix in its bucket, which ends in a slash. */
export function nodePrefixOf({ prefix }: S3Config, { cluster, node }: { cluster: string; node: string }): string {
  return `${[prefix, cluster, node].filter((part) => part !== "").join("/")}/`;
}

export function locationOf({ bucket }: S3Config, nodePrefix: string): string {
  return `s3://${bucket}/${nodePrefix}`;
}
