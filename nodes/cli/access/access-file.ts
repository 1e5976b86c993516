/** The access file: local groups and grants. It has no accounts, because those come with secrets. */
import { type Static, Type } from "typebox";
import { Document, visit } from "yaml";
import { PERMISSIONS } from "../../../shared/auth/caller.ts";
import { repositoryGlobField } from "../../../shared/glob/glob.ts";
import { closedObject } from "../../../shared/yaml/fields.ts";
import type { AccessState } from "./access-state.ts";

const GRANT = closedObject({
  to: Type.String(),
  allow: Type.Array(Type.Enum(PERMISSIONS), { minItems: 1 }),
  match: repositoryGlobField(),
});
export type FileGrant = Static<typeof GRANT>;

export const ACCESS_FILE = closedObject({
  groups: Type.Optional(Type.Record(Type.String(), Type.Array(Type.String()))),
  grants: Type.Optional(Type.Array(GRANT)),
});
export type AccessFile = Static<typeof ACCESS_FILE>;

/** Sorts the entries, so that every node exports the same text. */
export function accessFileOf({ groups, grants }: AccessState): AccessFile {
  return {
    groups: Object.fromEntries([...groups].toSorted(([left], [right]) => (left < right ? -1 : 1))),
    grants: grants
      .toSorted((left, right) => (`${left.who} ${left.match}` < `${right.who} ${right.match}` ? -1 : 1))
      .map(({ who, rights, match }) => ({ to: who, allow: rights, match })),
  };
}

export function formatAccessFile(file: AccessFile): string {
  const document = new Document(file);
  visit(document, {
    Seq: (_key, list) => {
      if (list !== document.get("grants")) list.flow = true;
    },
  });
  return document.toString({ flowCollectionPadding: false });
}
