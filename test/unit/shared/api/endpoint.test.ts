import { expect, test } from "vitest";
import { ACCOUNTS_API } from "../../../../shared/api/accounts.ts";
import { pathOf } from "../../../../shared/api/endpoint.ts";
import { TAGS_API } from "../../../../shared/api/tags.ts";

test("Only a repository's name may fill several segments of a path", () => {
  expect(pathOf(TAGS_API.ofManifest, { name: "team/app", digest: "sha256:ab" })).toBe(
    "/api/v1/repositories/team/app/manifests/sha256:ab/names",
  );
  expect(pathOf(ACCOUNTS_API.removeUser, { account: "../robots/ci?" })).toBe("/api/v1/users/..%2Frobots%2Fci%3F");
});
