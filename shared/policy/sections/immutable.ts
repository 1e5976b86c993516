/** The `immutable` section: tags that can be created, but neither moved nor deleted. */
import { Type } from "typebox";
import { repositoryGlobField, tagGlobField } from "../../glob/glob.ts";
import { closedObject } from "../../yaml/fields.ts";

export const IMMUTABLE_RULE = closedObject({
  match: repositoryGlobField(),
  tags: Type.Optional(tagGlobField("Glob on the tag. Default: every tag.")),
});
