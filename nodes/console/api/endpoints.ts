import type { Static } from "typebox";
import type {
  AccountJson,
  GrantJson,
  GrantsSchema,
  NewRobotSchema,
  RightsChangedSchema,
  RobotsSchema,
  UsersSchema,
  WhoAmISchema,
} from "../../../shared/api/accounts.ts";
import type { ClusterJson, LagJson } from "../../../shared/api/cluster.ts";
import type { DeletedImagesJson, UndeletedJson } from "../../../shared/api/deleted.ts";
import type { FoundRepositoriesJson, ImageDetailsJson, TaggedImagesJson } from "../../../shared/api/images.ts";
import type { LabDoneSchema, LabJson } from "../../../shared/api/lab.ts";
import type {
  PolicyAppliedJson,
  PolicyHistorySchema,
  PolicyPlanJson,
  PolicyStateJson,
  PolicyTestJson,
  PolicyVersionJson,
} from "../../../shared/api/policies.ts";
import type { ReplicationJson } from "../../../shared/api/replication.ts";
import type { ConflictsJson, HistoryJson } from "../../../shared/api/repositories.ts";
import type { ScanJson } from "../../../shared/api/scans.ts";
import type { TagRolledBackSchema } from "../../../shared/api/tags.ts";
import { get, type Parameters, write } from "./http.ts";

export type Identity = Static<typeof WhoAmISchema>;

const tagPath = (name: string, tag: string) => `repositories/${name}/tags/${tag}`;

export const api = {
  whoami: (): Promise<Identity> => get("whoami"),
  cluster: (): Promise<ClusterJson> => get("cluster"),
  lag: (): Promise<LagJson> => get("cluster/lag"),
  conflicts: (): Promise<ConflictsJson> => get("conflicts", { n: "10" }),
  lab: (): Promise<LabJson> => get("lab"),
  labCommand: (words: readonly string[]): Promise<Static<typeof LabDoneSchema>> =>
    write("POST", "lab/command", { words }),

  repositories: (page: Parameters): Promise<FoundRepositoriesJson> => get("search", page),
  images: (name: string, page: Parameters): Promise<TaggedImagesJson> => get(`repositories/${name}/images`, page),
  deleted: (name: string, page: Parameters): Promise<DeletedImagesJson> => get(`repositories/${name}/deleted`, page),
  undelete: (name: string, what: Record<"reference" | "last", string | undefined>): Promise<UndeletedJson> =>
    write("POST", `repositories/${name}/undelete`, what),
  image: (image: string): Promise<ImageDetailsJson> => get("image", { image }),
  replication: (image: string): Promise<ReplicationJson> => get("replication", { image }),
  scan: (image: string): Promise<ScanJson> => get("scan", { image }),
  history: (name: string, tag: string): Promise<HistoryJson> => get(`${tagPath(name, tag)}/history`),
  rollBackTag: (name: string, tag: string, to: string): Promise<Static<typeof TagRolledBackSchema>> =>
    write("POST", `${tagPath(name, tag)}/rollback`, { to }),

  policy: (): Promise<PolicyStateJson> => get("policies"),
  policyHistory: (): Promise<Static<typeof PolicyHistorySchema>> => get("policies/history"),
  policyVersion: (version: string): Promise<PolicyVersionJson> => get("policies/version", { version }),
  testPolicy: (text: string, image: string): Promise<PolicyTestJson> => write("POST", "policies/test", { text, image }),
  planPolicy: (text: string): Promise<PolicyPlanJson> => write("POST", "policies/plan", { text }),
  applyPolicy: (text: string, ifRevision: string): Promise<PolicyAppliedJson> =>
    write("PUT", "policies", { text, ifRevision }),
  rollBackPolicy: (version: string, ifRevision: string): Promise<PolicyAppliedJson> =>
    write("POST", "policies/rollback", { version, ifRevision }),

  users: (): Promise<Static<typeof UsersSchema>> => get("users"),
  addUser: (name: string, password: string): Promise<AccountJson> => write("POST", "users", { name, password }),
  setPassword: (name: string, password: string): Promise<AccountJson> =>
    write("PUT", `users/${encodeURIComponent(name)}/password`, { password }),
  robots: (): Promise<Static<typeof RobotsSchema>> => get("robots"),
  addRobot: (name: string, expiresInMs: number): Promise<Static<typeof NewRobotSchema>> =>
    write("POST", "robots", { name, expiresInMs }),
  removeAccount: ({ name, kind }: AccountJson): Promise<AccountJson> =>
    write("DELETE", `${kind}s/${encodeURIComponent(name)}`),
  grants: (): Promise<Static<typeof GrantsSchema>> => get("access"),
  changeRights: (action: "grant" | "revoke", grant: GrantJson): Promise<Static<typeof RightsChangedSchema>> =>
    write("POST", `access/${action}`, grant),
};
