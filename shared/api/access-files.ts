import { type Static, Type } from "typebox";
import {
  ACCESS_ENTRY,
  ACCESS_FILE_NAME_RULE,
  type AccessEntry,
  FILE_RENAME,
  FILE_ROBOT,
  isAccessFileName,
} from "../auth/access-file.ts";
import { ACCOUNT_NAME_RULE, isAccountName } from "../auth/account.ts";
import { checkedString } from "../yaml/fields.ts";
import { AccessOutcomeSchema } from "./access-outcome.ts";
import { defineEndpoints } from "./endpoint.ts";
import { listOf, optionalList, strictObject, text } from "./fields.ts";

/** Limit for each list of a request, so that a body stays within its limits. */
export const ENTRIES_MAX = 400;

const AccessRecordSchema = Type.Object({
  name: text("The file's `name`, or its base name."),
  listed: listOf(ACCESS_ENTRY, "The permissions, groups and members that the file lists."),
  dropped: listOf(ACCESS_ENTRY, "Those that it no longer lists, and that were kept, as for another file."),
});
export type AccessRecordJson = Static<typeof AccessRecordSchema>;
export type AccessRecordChange = AccessRecordJson & { readonly replaced?: string[] };

const ListedRecordSchema = Type.Object({
  ...AccessRecordSchema.properties,
  extended: Type.Optional(
    Type.Omit(AccessRecordSchema, ["name"], {
      description: "The entries of `view`, which `listed` and `dropped` leave out.",
    }),
  ),
});
type ListedRecordJson = Static<typeof ListedRecordSchema>;

export function splitRecord({ name, listed, dropped }: AccessRecordJson): ListedRecordJson {
  const select = (isWanted: (entry: AccessEntry) => boolean) => ({
    listed: listed.filter(isWanted),
    dropped: dropped.filter(isWanted),
  });
  const record = { name, ...select((entry) => !isExtended(entry)) };
  return [...listed, ...dropped].some(isExtended) ? { ...record, extended: select(isExtended) } : record;
}

export function joinRecord({ name, listed, dropped, extended }: ListedRecordJson): AccessRecordJson {
  return {
    name,
    listed: [...listed, ...(extended?.listed ?? [])],
    dropped: [...dropped, ...(extended?.dropped ?? [])],
  };
}

function isExtended(entry: AccessEntry): boolean {
  return "who" in entry && entry.right === "view";
}

const entries = (description: string) => Type.Array(ACCESS_ENTRY, { maxItems: ENTRIES_MAX, description });
const robots = (description: string) =>
  Type.Array(checkedString(isAccountName, ACCOUNT_NAME_RULE), { maxItems: ENTRIES_MAX, description });

const RecordedSchema = Type.Object({ name: Type.String(), ...AccessOutcomeSchema.properties });

export const ACCESS_FILES_API = defineEndpoints("accessFiles", {
  list: {
    method: "GET",
    path: "/access/files",
    response: Type.Object({
      files: Type.Array(ListedRecordSchema),
      renames: optionalList(FILE_RENAME, "The former names that files have taken over."),
    }),
  },
  record: {
    method: "POST",
    path: "/access/files",
    body: strictObject({
      name: checkedString(isAccessFileName, ACCESS_FILE_NAME_RULE),
      listed: entries("Entries to add to the file's record."),
      dropped: entries("Entries that the file no longer lists. Each is forgotten once it is not in force."),
      replaced: Type.Optional(
        Type.Array(checkedString(isAccessFileName, ACCESS_FILE_NAME_RULE), {
          maxItems: ENTRIES_MAX,
          description: "Former names that the file has taken over.",
        }),
      ),
    }),
    response: RecordedSchema,
  },
  listRobots: {
    method: "GET",
    path: "/access/files/robots",
    response: Type.Object({ robots: Type.Array(FILE_ROBOT) }),
  },
  recordRobots: {
    method: "POST",
    path: "/access/files/robots",
    body: strictObject({
      name: checkedString(isAccessFileName, ACCESS_FILE_NAME_RULE),
      listed: robots("Robots that the file now declares."),
      dropped: robots("Robots that it no longer declares."),
    }),
    response: RecordedSchema,
  },
});
