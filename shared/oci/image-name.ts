/**
 * Image names as people write them: `127.0.0.1:5001/team/app:1.2`, `registry.example.com/app@sha256:…`. The part before
 * the first slash is a registry when it looks like a host (a dot, a colon, or `localhost`), by Docker's rule. Unlike
 * Docker, Meridian has no default registry: for a name without one the caller must supply it.
 */

import { parseHostPort } from "../host-port.ts";
import { type Digest, isDigest } from "./digest.ts";
import { isRepositoryName, isTag, parseTag, type Reference, type RepositoryName, type Tag } from "./reference.ts";

export type ImageName = {
  /** `host` or `host:port`, as written. */
  readonly registry: string | undefined;
  readonly repo: RepositoryName;
  readonly tag: Tag | undefined;
  readonly digest: Digest | undefined;
};

/** An invalid image name. The message is user-facing. */
export class ImageNameError extends Error {
  override readonly name = "ImageNameError";
}

/** A placeholder host. Prefixed to a name, it keeps a first component such as `a.b` from being parsed as the host. */
export const ANY_HOST = "localhost:5000";

const NAME_LENGTH_MAX = 1024;
const TAG_DEFAULT = parseTag("latest");

/** @throws {ImageNameError} */
export function parseImageName(text: string): ImageName {
  if (text.length > NAME_LENGTH_MAX) throw new ImageNameError(`a name has at most ${NAME_LENGTH_MAX} characters`);
  const scheme = /^[a-z+.-]+:\/\//i.exec(text)?.[0];
  if (scheme !== undefined) throw new ImageNameError(`${quote(text)}: leave out ${scheme}, write HOST:PORT/NAME`);

  const [named, digest] = splitDigest(text);
  const slash = named.indexOf("/");
  const host = named.slice(0, Math.max(0, slash));
  const registry = isLikeHost(host) ? host : undefined;
  if (registry !== undefined && !isHost(registry)) {
    throw new ImageNameError(`${quote(registry)} is not HOST or HOST:PORT`);
  }

  const rest = registry === undefined ? named : named.slice(slash + 1);
  const colon = rest.lastIndexOf(":");
  const repo = colon > rest.lastIndexOf("/") ? rest.slice(0, colon) : rest;
  const tag = repo === rest ? undefined : rest.slice(colon + 1);
  if (!isRepositoryName(repo)) throw new ImageNameError(repositoryProblem(repo));
  if (tag !== undefined && !isTag(tag)) {
    throw new ImageNameError(`${quote(tag)} is not a tag: at most 128 letters, digits, _ . or -`);
  }
  return { registry, repo, tag, digest };
}

export function formatImageName({ registry, repo, tag, digest }: ImageName): string {
  const host = registry === undefined ? "" : `${registry}/`;
  return `${host}${repo}${tag === undefined ? "" : `:${tag}`}${digest === undefined ? "" : `@${digest}`}`;
}

/** Formats a name for the management API with a placeholder host, so that the repository is unambiguous. */
export function formatForApi(name: ImageName): string {
  return formatImageName({ ...name, registry: ANY_HOST });
}

/** Returns the digest if there is one, because it is more exact; else the tag; else the tag `latest`. */
export function referenceOf({ tag = TAG_DEFAULT, digest }: ImageName): Reference {
  return digest === undefined ? { kind: "tag", tag } : { kind: "digest", digest };
}

function splitDigest(text: string): readonly [string, Digest | undefined] {
  const at = text.indexOf("@");
  if (at === -1) return [text, undefined];
  const digest = text.slice(at + 1);
  if (isDigest(digest)) return [text.slice(0, at), digest];
  throw new ImageNameError(`${quote(digest)} is not a digest: sha256: and 64 digits of 0-9a-f`);
}

function isLikeHost(text: string): boolean {
  return text.includes(".") || text.includes(":") || text === "localhost";
}

function isHost(text: string): boolean {
  return parseHostPort(text) !== undefined || parseHostPort(`${text}:443`) !== undefined;
}

function repositoryProblem(repo: string): string {
  const lower = repo.toLowerCase();
  if (repo === "") return "the repository is missing: write HOST:PORT/NAME";
  if (lower !== repo && isRepositoryName(lower)) return `${quote(repo)} must be in lower case: ${lower}`;
  return `${quote(repo)} is not a repository name: lower-case words, joined by . _ __ or -, in parts with / between`;
}

function quote(text: string): string {
  return JSON.stringify(text.slice(0, 120));
}
