/**
 * How four registries differ from the specification and from each other. Where versions differ, a profile has the more
 * awkward behaviour. What its comment does not trace to a source is assumed.
 */
import type { Scripted } from "./scripted-server.ts";

export type Profile = {
  readonly tokenPath: string;
  readonly tokenAnswer: (token: string) => object;
  /** Gives tokens to strangers too. */
  readonly isPublic?: boolean;
  readonly needsNoToken?: true;
  /** A request for any other scope gets 400. */
  readonly scopes?: RegExp;
  /** A token for `push` creates the repository. Else the first write does. */
  readonly createsByToken?: true;
  /** A token for `pull` alone gets 401 instead of 404 in a repository that does not exist. */
  readonly hidesUnknown?: true;
  /** Challenges by Basic once a token has been refused, and accepts it. */
  readonly fallsBackToBasic?: true;
  readonly hasCatalogue: boolean;
  /** How a list says that it goes on. */
  readonly paging: "cursor" | "last" | "no link";
  readonly mounts: boolean | Scripted;
  /** What it answers in place of a list of referrers. */
  readonly noReferrers?: Scripted;
  readonly confirmsSubject?: true;
  readonly deleteActions: string;
  readonly noTagDeletion?: Scripted;
  readonly keepsTaggedManifests?: true;
  readonly omitsDigestFromHead?: true;
  readonly redirectsToStorage?: true;
  /** Counts the GETs of manifests. */
  readonly isMetered?: true;
  /** The answer outside /v2/. */
  readonly elsewhere: Scripted;
};

export function refusal(status: number, code: string, message = code.toLowerCase()): Scripted {
  return { status, json: { errors: [{ code, message }] } };
}

export function webPage(status: number): Scripted {
  return { status, headers: { "content-type": "text/html" }, bytes: Buffer.from("<!doctype html>") };
}

export const PROFILES = {
  /** quay/quay, endpoints/v2/: v2auth.py (tokens), __init__.py (401, pages), catalog.py, manifest.py (PUT, DELETE). */
  Quay: {
    tokenPath: "/v2/auth",
    tokenAnswer: (token) => ({ token }),
    scopes: /^repository:[^:]+:(?:(?:pull|push|\*)(?:,|$))+$/,
    createsByToken: true,
    hidesUnknown: true,
    hasCatalogue: true,
    paging: "cursor",
    mounts: true,
    deleteActions: "pull,push",
    redirectsToStorage: true,
    elsewhere: webPage(404),
  },
  /**
   * goharbor/harbor, src/server/: middleware/v2auth/auth.go (challenges, catalogue, unknown routes), registry/manifest.go
   * (DELETE). It refuses a mount from a project that the account cannot read: oras-project/oras#1924.
   */
  Harbor: {
    tokenPath: "/service/token",
    tokenAnswer: (token) => ({ token, access_token: "", expires_in: 1800 }),
    fallsBackToBasic: true,
    hasCatalogue: false,
    paging: "last",
    mounts: refusal(401, "UNAUTHORIZED"),
    noReferrers: refusal(401, "UNAUTHORIZED"),
    deleteActions: "delete",
    noTagDeletion: refusal(400, "UNSUPPORTED"),
    elsewhere: webPage(200),
  },
  /** JFrog, "List Docker Repositories"; google/go-containerregistry#2026 (406); deitch/docker_registry2#83 (HEAD). */
  Artifactory: {
    tokenPath: "/artifactory/api/docker/local/v2/token",
    tokenAnswer: (token) => ({ token, expires_in: 3600 }),
    hasCatalogue: true,
    paging: "no link",
    mounts: false,
    noReferrers: { status: 406, json: { errors: [{ status: 406, message: "Not Acceptable" }] } },
    deleteActions: "delete",
    omitsDigestFromHead: true,
    elsewhere: { status: 401, headers: { "www-authenticate": 'Basic realm="Artifactory Realm"' } },
  },
  /** Docker, "Docker Hub pull usage and limits" and "Supported registry API for Docker Hub" (DELETE). */
  "Docker Hub": {
    tokenPath: "/token",
    tokenAnswer: (token) => ({ token, access_token: token, expires_in: 300 }),
    hidesUnknown: true,
    hasCatalogue: false,
    paging: "last",
    mounts: true,
    confirmsSubject: true,
    deleteActions: "delete",
    noTagDeletion: refusal(405, "UNSUPPORTED"),
    keepsTaggedManifests: true,
    redirectsToStorage: true,
    isMetered: true,
    elsewhere: { status: 404 },
  },
} as const satisfies Record<string, Profile>;
